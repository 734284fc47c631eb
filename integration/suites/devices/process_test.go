package devices

import (
	"context"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/internal/child"
)

func TestMain(m *testing.M) {
	roles := map[string]func(args []string){"silo": runSilo, "writer": runWriter}
	if len(os.Args) < 2 || roles[os.Args[1]] == nil {
		os.Exit(m.Run())
	}

	go roles[os.Args[1]](os.Args[2:])
	_, _ = io.Copy(io.Discard, os.Stdin)
}

// runSilo takes its address, that of its HTTP server, its directory and the list of all.
func runSilo(args []string) {
	s := must(silo.Start(context.Background(), silo.Config{Grains: Grains(), Listen: args[0], DataDir: args[2], Join: args[3], Logger: quiet}))
	l := must(net.Listen("tcp", args[1]))
	fmt.Println("serves")
	log.Fatal(http.Serve(l, s.Edges(byToken)))
}

func adaAt(dir, urls string) edge.Config {
	return edge.Config{Grains: Shared(), Dir: dir, Sync: urls, Token: func(context.Context) (string, error) { return "ada", nil }}
}

// runWriter takes its directory, the URLs and its first number. For each number it adds a note, then counts a click, and prints
// the number when both are acknowledged.
func runWriter(args []string) {
	ctx := context.Background()
	n := must(edge.Open(ctx, adaAt(args[0], args[1])))
	_ = n.Hold(ctx, Clicks.At(n, "ada"), Lonely.At(n, "ada")) // its silo may be down
	fmt.Println("writes")

	for i := must(strconv.Atoi(args[2])); ; i++ {
		must(0, Lonely.At(n, "ada").Add(ctx, strconv.Itoa(i)))
		must(0, Clicks.At(n, "ada").Add(ctx, 1))
		fmt.Println(i)
	}
}

// A node is killed in the middle of its writes, again and again, and so are silos.
func TestKilledInTheMiddleOfAWrite(t *testing.T) {
	t.Parallel()

	ctx, cancel := context.WithTimeout(t.Context(), 4*patience)
	defer cancel()

	addrs := must(child.SiloAddrs(6))
	join := strings.Join(addrs[:3], ",")
	urls := "ws://" + strings.Join(addrs[3:], ",ws://")
	silos := make([]*child.Process, 3)
	dirs := []string{t.TempDir(), t.TempDir(), t.TempDir()}
	var starting sync.WaitGroup
	spawn := func(i int) {
		starting.Go(func() {
			p, err := child.Spawn(ctx, "silo", addrs[i], addrs[3+i], dirs[i], join)
			silos[i] = p
			if assert.NoError(t, err) {
				t.Cleanup(p.Kill)
			}
		})
	}

	for i := range silos {
		spawn(i)
	}

	starting.Wait()
	require.False(t, t.Failed())

	const rounds, apart = 8, 1_000_000
	dir := t.TempDir()
	var acknowledged []string
	for round := range rounds {
		w := must(child.Spawn(ctx, "writer", dir, urls, strconv.Itoa(round*apart)))
		for i, writes := 0, 20+rand.IntN(60); i < writes; i++ {
			acknowledged = append(acknowledged, must(w.Hear(ctx, patience)))
			if i == 10 && round%4 == 1 {
				silos[round/4].Kill()
				spawn(round / 4)
			}
		}

		starting.Go(w.Kill)
		for number, err := w.Hear(ctx, patience); err == nil; number, err = w.Hear(ctx, patience) {
			acknowledged = append(acknowledged, number)
		}

		starting.Wait()
	}

	starting.Wait()

	n := must(edge.Open(ctx, adaAt(dir, urls)))
	defer n.Close()

	require.NoError(t, n.Flush(ctx))
	require.Empty(t, n.Refused())
	c := must(cluster.Connect(ctx, cluster.Config{Silos: join, Grains: Shared(), Logger: quiet}))
	defer c.Close()

	require.EventuallyWithT(t, func(t *assert.CollectT) {
		all, err := Lonely.At(n, "ada").All(ctx)
		require.NoError(t, err)
		notes := slices.Collect(all)
		require.Subset(t, notes, acknowledged)

		clicks := int(must(Clicks.At(n, "ada").Value(ctx)))
		require.True(t, clicks <= len(notes) && clicks >= max(len(acknowledged), len(notes)-rounds), "%d clicks for %d notes", clicks, len(notes))
		count, err := Lonely.At(c, "ada").Len(ctx)
		require.NoError(t, err)
		require.Equal(t, len(notes), count)
		require.EqualValues(t, clicks, must(Clicks.At(c, "ada").Value(ctx)))
	}, patience, 20*tick)
}
