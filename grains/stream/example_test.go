package stream_test

import (
	"context"
	"fmt"
	"log"
	"log/slog"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/samples/chat"
)

// A reader takes one event, and later goes on after its position. Package chat declares the stream:
//
//	var Messages = stream.By[RoomName](stream.Of[Message]("chat"))
func Example() {
	ctx := context.Background()
	s, err := silo.Start(ctx, silo.Config{Grains: chat.Grains(), Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		log.Fatal(err)
	}
	defer s.Stop(ctx)

	lobby := chat.Messages.At(s, "lobby")
	for _, text := range []string{"hello", "goodbye"} {
		if err := lobby.Publish(ctx, chat.Message{Who: "ada", Text: text}); err != nil {
			log.Fatal(err)
		}
	}

	var seen stream.Position // zero is before the oldest event
	for range 2 {
		for event, err := range lobby.Events(ctx, seen) {
			if err != nil {
				log.Fatal(err)
			}
			fmt.Println(event.Value.Text)
			seen = event.At
			break // otherwise the loop waits for more events
		}
	}
	// Output:
	// hello
	// goodbye
}
