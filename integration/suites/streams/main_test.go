package streams

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/codegen/grainc/testdata/ok/market"
	"github.com/martinelli-go/martinelli/grains/stream/natsserver"
)

// The tests run this program again, as what they kill: "nats PORT DIR" is a server of NATS, and "silo ADDR DIR JOIN LISTEN" a
// silo that has one inside. "saver PROVIDER ADDR DIR JOIN LISTEN" is a silo whose grains save their states.
func TestMain(m *testing.M) {
	roles := map[string]func([]string) error{"nats": serve, "silo": serveSilo, "saver": serveSaver}
	if len(os.Args) < 2 || roles[os.Args[1]] == nil {
		if err := flag.Set("test.parallel", "6"); err != nil { // they wait for elections most of the time
			panic(err)
		}
		os.Exit(m.Run())
	}

	if err := roles[os.Args[1]](os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func serveSilo(args []string) error {
	s, err := silo.Start(context.Background(), silo.Config{
		Grains:  market.Grains(),
		Listen:  args[1],
		DataDir: args[2],
		Join:    args[3],
		Streams: natsserver.New(natsserver.Config{Listen: args[4]}),
	})
	if err != nil {
		return err
	}

	fmt.Println("ready")
	_, _ = io.Copy(io.Discard, os.Stdin)
	return s.Stop(context.Background())
}

func serve(args []string) error {
	port, err := strconv.Atoi(args[1])
	if err != nil {
		return err
	}

	s, err := server.NewServer(&server.Options{Host: "127.0.0.1", Port: port, NoSigs: true, JetStream: true, StoreDir: args[2], SyncAlways: true})
	if err != nil {
		return err
	}

	s.Start()
	if !s.ReadyForConnections(20 * time.Second) {
		return fmt.Errorf("the server does not listen at port %d", port)
	}

	fmt.Println("ready")
	_, _ = io.Copy(io.Discard, os.Stdin)
	return nil
}
