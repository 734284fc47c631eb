// Package trace reads recordings of people who write text, from https://github.com/josephg/editing-traces.
package trace

import (
	"compress/gzip"
	"encoding/json"
	"fmt"
	"os"
	"slices"
)

// Trace is a recording. Its text begins empty.
type Trace struct {
	Transactions []Transaction `json:"txns"`
	Final        string        `json:"endContent"`
}

// Transaction is one edit. Only concurrent traces have agents and parents.
type Transaction struct {
	Agent int
	// Parents are the indexes of the transactions that it directly follows.
	Parents []int
	Patches []Patch
}

// Patch deletes code points at a position, and then inserts some there.
type Patch struct {
	At, Delete int
	Insert     string
}

// UnmarshalJSON reads an array of the three fields.
func (p *Patch) UnmarshalJSON(b []byte) error {
	return json.Unmarshal(b, &[]any{&p.At, &p.Delete, &p.Insert})
}

// Read reads a file of JSON in gzip.
func Read(file string) (t Trace, _ error) {
	f, err := os.Open(file)
	if err != nil {
		return t, fmt.Errorf("%w: copy it there from https://github.com/josephg/editing-traces", err)
	}
	defer f.Close()

	plain, err := gzip.NewReader(f)
	if err == nil {
		err = json.NewDecoder(plain).Decode(&t)
	}

	if err != nil {
		return t, fmt.Errorf("%s: %w", file, err)
	}

	return t, nil
}

// First returns the first n transactions of a sequential trace, with the text that they give.
func (t Trace) First(n int) Trace {
	var text []rune
	for _, txn := range t.Transactions[:n] {
		for _, p := range txn.Patches {
			text = slices.Replace(text, p.At, p.At+p.Delete, []rune(p.Insert)...)
		}
	}

	return Trace{t.Transactions[:n], string(text)}
}

// Seen returns for each transaction of a trace with two agents how many transactions of each come before it.
func (t Trace) Seen() [][2]int {
	seen := make([][2]int, len(t.Transactions))
	for i, txn := range t.Transactions {
		for _, parent := range txn.Parents {
			with := seen[parent]
			with[t.Transactions[parent].Agent]++
			seen[i] = [2]int{max(seen[i][0], with[0]), max(seen[i][1], with[1])}
		}
	}

	return seen
}
