// Chat serves chat rooms to the page in the directory web.
package main

import (
	"github.com/connectraft/connect/example/chat/chat"
	"github.com/connectraft/connect/server"
)

func main() { server.Main(server.Typed(chat.New, chat.Post, chat.Room, chat.Author)) }
