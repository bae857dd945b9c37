// Chat is the backend of the chat page in the web directory.
package main

import (
	"github.com/connectraft/connect/example/chat/chat"
	"github.com/connectraft/connect/server"
)

func main() { server.Main(server.Typed(chat.New, chat.Post, chat.Room, chat.Author)) }
