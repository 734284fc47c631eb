// Command editors has three text editors run seeded scripts. It prints each script as a line of JSON, with the text after each step.
// cluster/web/test/parity.test.ts runs the same scripts in the page's editors.
package main

import (
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"log"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"unicode/utf16"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

//go:generate go tool grainc .

var (
	texts = variable.By[string](variable.Text("texts"))
	kind  = variable.TextKindBy(texts)
)

// step is what one writer does. Positions are UTF-16 units.
type step struct {
	Who    int    `json:"who"`
	Op     string `json:"op"`
	At     int    `json:"at"`
	Remove int    `json:"remove"`
	Insert string `json:"insert"`
	// From is the writer whose changes a pull brings.
	From int    `json:"from"`
	Text string `json:"text"`
}

// node is a fake wire.Engine for one editor. It records the editor's operations in made, and gives it those of other editors
// only when the script says "pull". heard counts the operations that it has got from each editor.
type node struct {
	wire.Engine
	opening uint64
	editor  *variable.TextEditor
	made    [][]byte
	heard   [3]int
	news    chan [][]byte
}

func (n *node) Hosted(string) (wire.Kind, bool)    { return kind, true }
func (n *node) Writer(context.Context) wire.Writer { return wire.Writer{Opening: n.opening} }

func (n *node) Mutate(_ context.Context, _ wire.ID, op []byte) error {
	n.made = append(n.made, op)
	return nil
}

func (n *node) Read(ctx context.Context, _ wire.ID, use func(wire.Object)) error {
	tail := wire.ConsistencyOf(ctx).Tail
	if tail.Trail == 0 {
		tail.Trail = 1
		use(kind.Variable().Lattice.New())
		return nil
	}

	for len(tail.Novelties) == 0 {
		select {
		case tail.Novelties = <-n.news:
		case <-ctx.Done():
			return ctx.Err()
		}
	}

	return nil
}

// name is that of the node's writer. It is random, and decides the order of concurrent insertions.
func (n *node) name() crdt.Actor {
	place := wire.NewPlace(n)
	delta := must(crdt.NewText().Splice(variable.Draft(context.Background(), place, texts.At(place, "k").ID()), 0, 0, "x"))
	return delta.Shape().Places[0].Actor
}

func main() {
	first := flag.Uint64("seed", 1, "the seed of the first script")
	count := flag.Uint64("scripts", 1, "how many scripts to run")
	flag.Parse()
	nodes := []*node{{opening: 1}, {opening: 2}, {opening: 3}}
	slices.SortFunc(nodes, func(a, b *node) int { return cmp.Compare(a.name(), b.name()) })

	for seed := *first; seed < *first+*count; seed++ {
		check(json.NewEncoder(os.Stdout).Encode(map[string]any{"seed": seed, "steps": run(nodes, rand.New(rand.NewPCG(seed, 0)))}))
	}
}

func run(nodes []*node, r *rand.Rand) (steps []step) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()

	for _, n := range nodes {
		n.made = nil
		n.heard = [3]int{}
		n.news = make(chan [][]byte)
		n.editor = must(texts.At(wire.NewPlace(n), "k").Edit(ctx))
	}

	do := func(s step) {
		n := nodes[s.Who]
		switch s.Op {
		case "undo":
			must(n.editor.Undo())
		case "redo":
			must(n.editor.Redo())
		case "pull":
			n.news <- nodes[s.From].made[n.heard[s.From]:]
			n.news <- nil // The editor asks again when it has taken all.
			n.heard[s.From] = len(nodes[s.From].made)
			must(n.editor.Pull())
		default:
			s = edit(n.editor, s, r)
		}

		check(n.editor.Flush(ctx))
		s.Text = n.editor.Value()
		steps = append(steps, s)
	}

	ops := strings.Fields("step step step step merge merge undo undo undo redo pull pull pull pull")
	for range 20 + r.IntN(100) {
		who := r.IntN(3)
		do(step{Who: who, Op: ops[r.IntN(len(ops))], From: (who + 1 + r.IntN(2)) % 3})
	}

	for i := range 6 {
		do(step{Who: i / 2, Op: "pull", From: (i/2 + 1 + i%2) % 3})
	}

	for _, n := range nodes {
		check(n.editor.Close())
	}

	return steps
}

var longest = flag.Int("longest", 200, "the most code points of an insertion")

// edit makes a random splice, and notes it in the step.
func edit(e *variable.TextEditor, s step, r *rand.Rand) step {
	value := []rune(e.Value())
	letters := []rune("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZé🍷😀\r\n")
	at, remove := r.IntN(len(value)+1), 0
	switch r.IntN(10) {
	case 0:
		at = 0
		remove = len(value)
	case 1, 2, 3:
		remove = r.IntN(len(value) - at + 1)
	case 4:
		at = len(value)
	}

	if remove == 0 || r.IntN(3) == 0 {
		for range 1 + r.IntN(1+r.IntN(*longest)) {
			s.Insert += string(letters[r.IntN(len(letters))])
		}
	}

	s.At = len(utf16.Encode(value[:at]))
	s.Remove = len(utf16.Encode(value[at : at+remove]))
	if s.Op == "merge" {
		check(e.Continue(at, remove, s.Insert))
	} else {
		check(e.Splice(at, remove, s.Insert))
	}

	return s
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
