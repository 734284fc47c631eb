package natsserver_test

import (
	"os"
	"time"

	"github.com/martinelli-go/martinelli/grains/stream/natsserver"
)

// The silos keep events for 30 days, and the states of grains too. Programs on a silo's machine may connect.
func ExampleNew() {
	server := natsserver.New(natsserver.Config{
		MaxAge:   30 * 24 * time.Hour,
		MaxBytes: 10 << 30,
		Listen:   "127.0.0.1:4222",
		User:     "reports",
		Password: os.Getenv("NATS_PASSWORD"),
	})

	states := server.States()
	_ = states // run the silo with silo.Config{Streams: server, States: states}
}
