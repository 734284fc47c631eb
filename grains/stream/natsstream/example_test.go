package natsstream_test

import (
	"context"
	"log"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/stream/natsstream"
)

// Each event is stored on three servers, which other clusters may use with other prefixes.
func ExampleNew() {
	streams := natsstream.New(natsstream.Config{
		URL:      "tls://nats-1:4222,tls://nats-2:4222,tls://nats-3:4222",
		Options:  []nats.Option{nats.UserCredentials("shop.creds")},
		Prefix:   "shop",
		Replicas: 3,
	})

	_ = streams // the silo.Config.Streams of each silo
}

// A program without a silo or a client publishes to the stream "notes", whose events are strings.
func Example_otherProgram() {
	conn, err := nats.Connect("nats://10.0.0.5:4222")
	if err != nil {
		log.Fatal(err)
	}
	defer conn.Close()

	js, err := jetstream.New(conn)
	if err == nil {
		subject := "streams.notes." + stream.KeyToken("ghent, north")
		_, err = js.Publish(context.Background(), subject, []byte("closed today"), jetstream.WithMsgID("note-17"))
	}

	if err != nil {
		log.Print(err)
	}
}
