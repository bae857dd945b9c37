// V2 is the second version of example/chat.
package main

import (
	"github.com/connectraft/connect/example/chat/v2/chat"
	"github.com/connectraft/connect/server"
)

func main() {
	server.Main(server.Typed(chat.New, chat.Post, chat.Room, chat.Author, chat.Count, chat.Version2))
}
