// Command replay times a script of bench text with crdt.Text, natively or in WebAssembly. peers/replay.js does the same for Yjs
// and Loro.
package main

import (
	"encoding/json"
	"log"
	"os"
	"time"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/integration/bench/internal/text/trace"
)

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: replay SCRIPT")
	}

	b, err := os.ReadFile(os.Args[1])
	check(err)
	var s trace.Script
	check(json.Unmarshal(b, &s))

	apply(s, s.WarmUp)
	began := time.Now()
	text, value := apply(s, len(s.Ends))
	r := trace.Result{Apply: float64(time.Since(began)), Right: value == s.Final}
	saved := text.Append(nil)
	for range s.Loads {
		began = time.Now()
		value = load(saved)
		r.Loads = append(r.Loads, float64(time.Since(began)))
		r.Right = r.Right && value == "x"+s.Final
	}

	r.Saved = len(saved)
	check(json.NewEncoder(os.Stdout).Encode(r))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func apply(s trace.Script, transactions int) (*crdt.Text, string) {
	text := crdt.NewText()
	as := crdt.NewPen("writer", 1, 0).Draft()
	for i := range s.Ends[transactions-1] {
		_, err := text.Splice(as, s.At[i], s.Delete[i], s.Insert[i])
		check(err)
	}

	return text, text.Value()
}

func load(saved []byte) string {
	text, err := crdt.DecodeText(saved)
	check(err)
	_, err = text.Splice(crdt.NewPen("reader", 1, 0).Draft(), 0, 0, "x")
	check(err)
	return text.Value()
}
