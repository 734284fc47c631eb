package omit

import (
	"cmp"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/machine/sim"
)

// Message names the Nth message of a type from one node to another, counting from 1.
type Message struct {
	From, To machine.NodeID
	Type     string // see sim.Config.Type
	N        int
}

func nameOf[M any](m sim.Sent[M]) Message { return Message{m.From, m.To, m.Type, m.N} }

// String returns the name in the form n1>n2/batch/3.
func (m Message) String() string {
	return fmt.Sprintf("%v>%v/%s/%d", m.From, m.To, url.PathEscape(m.Type), m.N)
}

// Set is a set of messages that are dropped in one run.
type Set []Message

// String returns the comma-separated names of the messages. [Parse] reads this format.
func (s Set) String() string {
	names := make([]string, len(s))
	for i, m := range s {
		names[i] = m.String()
	}
	return strings.Join(names, ",")
}

// with returns a sorted copy of s with the given messages added.
func (s Set) with(more ...Message) Set {
	return slices.SortedFunc(slices.Values(slices.Concat(s, more)), func(a, b Message) int {
		return cmp.Or(cmp.Compare(a.From, b.From), cmp.Compare(a.To, b.To), cmp.Compare(a.Type, b.Type), cmp.Compare(a.N, b.N))
	})
}

// subsets returns all subsets of s that have the given size.
func (s Set) subsets(size int) (all []Set) {
	if size == 0 {
		return []Set{nil}
	}

	for i := range s {
		for _, rest := range s[i+1:].subsets(size - 1) {
			all = append(all, rest.with(s[i]))
		}
	}

	return all
}

var namePattern = regexp.MustCompile(`^n([1-9]\d*)>n([1-9]\d*)/([^/]*)/([1-9]\d{0,8})$`)

// Parse parses the format that [Set.String] returns.
func Parse(text string) (set Set, err error) {
	if strings.TrimSpace(text) == "" {
		return nil, nil
	}

	for name := range strings.SplitSeq(text, ",") {
		m, ok := parseName(strings.TrimSpace(name))
		if !ok {
			return nil, fmt.Errorf("%q is not the name of a message: write sender, receiver, type and number, as in n1>n2/batch/3", name)
		}
		set = append(set, m)
	}

	return slices.Compact(set.with()), nil
}

func parseName(name string) (Message, bool) {
	part := namePattern.FindStringSubmatch(name)
	if part == nil {
		return Message{}, false
	}

	from, errFrom := strconv.ParseUint(part[1], 10, 64)
	to, errTo := strconv.ParseUint(part[2], 10, 64)
	typ, errType := url.PathUnescape(part[3])
	n, errN := strconv.Atoi(part[4])

	return Message{machine.NodeID(from), machine.NodeID(to), typ, n}, cmp.Or(errFrom, errTo, errType, errN) == nil
}
