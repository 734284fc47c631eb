package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/bank"
)

// A client calls the grains of a silo, which usually runs in another process. This one connects by WebSocket. In the silos'
// own network, Silos can list their Listen addresses instead.
func ExampleConnect() {
	ctx := context.Background()
	quiet := slog.New(slog.DiscardHandler)
	s, err := silo.Start(ctx, silo.Config{Grains: bank.Grains(), Logger: quiet})
	if err != nil {
		log.Fatal(err)
	}
	defer s.Stop(ctx)
	server := httptest.NewServer(s.Edges(func(*http.Request) (string, error) { return "alice", nil })) // check a login here
	defer server.Close()

	c, err := cluster.Connect(ctx, cluster.Config{Silos: "ws://" + server.Listener.Addr().String(), Grains: bank.Shared(), Logger: quiet})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	alice := bank.GetAccount(c, "alice")
	fmt.Println(alice.Deposit(ctx, 100))
	_, err = alice.Transfer(ctx, "bob", 500, "rent")
	fmt.Println(errors.Is(err, bank.ErrNoMoney)) // the error has crossed the network
	// Output:
	// 100 <nil>
	// true
}

// A nightly job takes an incremental backup, or a full one if the base cannot be used.
func ExampleOperator_Backup() {
	ctx := context.Background()
	o, err := cluster.Operate(ctx, cluster.Config{Silos: "127.0.0.1:7000"}, os.Getenv("MARTINELLI_SECRET"))
	if err != nil {
		log.Print(err)
		return
	}
	defer o.Close()

	_, err = o.Backup(ctx, "/backups/monday", cluster.BackupOptions{Base: "/backups/sunday"})
	if errors.Is(err, cluster.ErrBackupBase) {
		log.Print("taking a full backup: ", err)
		_, err = o.Backup(ctx, "/backups/monday", cluster.BackupOptions{})
	}
	if err != nil {
		log.Print(err)
	}
}

// A state is replaced only if it still has the tag that was read.
func ExampleData_Put() {
	ctx := context.Background()
	o, err := cluster.Operate(ctx, cluster.Config{Silos: "127.0.0.1:7000"}, os.Getenv("MARTINELLI_SECRET"))
	if err != nil {
		log.Print(err)
		return
	}
	defer o.Close()

	data, err := o.Data(ctx)
	if err != nil {
		log.Print(err)
		return
	}

	for record, err := range data.Get(ctx, "Account", "ada") {
		if err == nil && record.State == "balance" {
			record.Value = []byte("1250")
			_, err = data.Put(ctx, record, cluster.PutOptions{}) // cluster.ErrChanged if a transaction has changed it meanwhile
		}

		if err != nil {
			log.Print(err)
			return
		}
	}
}

// All keys of a person are erased together.
func ExampleData_Erase() {
	ctx := context.Background()
	o, err := cluster.Operate(ctx, cluster.Config{Silos: "127.0.0.1:7000"}, os.Getenv("MARTINELLI_SECRET"))
	if err != nil {
		log.Print(err)
		return
	}
	defer o.Close()

	data, err := o.Data(ctx)
	if err != nil {
		log.Print(err)
		return
	}

	keys := []cluster.EraseKey{{Kind: "Account", Key: "ada"}, {Kind: "Profile", Key: "ada"}}
	done, err := data.Erase(ctx, keys, cluster.EraseOptions{})
	if errors.Is(err, cluster.ErrNotErased) {
		fmt.Println("deleted, but bytes may remain:", done.Remains)
	} else if err != nil {
		log.Print(err)
	}
}

// A program keeps a copy of its own. This one is in memory, so it begins with all that is stored. A copy on disk would
// commit each Position with its changes, and go on from there with FeedOptions.After.
func ExampleOperator_Feed() {
	ctx := context.Background()
	o, err := cluster.Operate(ctx, cluster.Config{Silos: "127.0.0.1:7000"}, os.Getenv("MARTINELLI_SECRET"))
	if err != nil {
		log.Print(err)
		return
	}
	defer o.Close()

	type part struct {
		kind, key string
		place     uint32
	}

	copied := map[part][]cluster.Record{}
	feed, err := o.Feed(ctx, cluster.FeedOptions{Kinds: []string{"Account"}})
	for err == nil {
		var batch cluster.FeedBatch
		batch, err = feed.Next(ctx)
		if err != nil {
			break
		}

		maps.DeleteFunc(copied, func(p part, _ []cluster.Record) bool { return slices.Contains(batch.Drop, p.kind) })
		for _, c := range batch.Changes {
			if p := (part{c.Kind, c.Key, c.Place}); len(c.Records) == 0 {
				delete(copied, p)
			} else {
				copied[p] = c.Records
			}
		}

		if batch.Position != "" { // the copy has only complete transactions
			fmt.Println(len(copied), "as of", batch.AsOf)
			time.Sleep(time.Second)
		}
	}

	log.Print(err)
}
