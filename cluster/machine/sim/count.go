package sim

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
)

// This file holds the parts of a simulation that a test can observe: the counts of messages by type and link, and the trace of
// the last events, which a failed run prints.

// Count is a number of messages and of their bytes.
type Count struct{ Messages, Bytes int }

func (c *Count) add(bytes int) {
	c.Messages++
	c.Bytes += bytes
}

// Counts describes the network traffic since the start or since ResetCounts. Sent includes lost messages.
type Counts struct {
	Sent                        Count
	Delivered, Lost, Duplicated int
	ByType                      map[string]Count
	ByLink                      map[Link]Count
}

// String prints the totals and one line for each type, sorted.
func (c Counts) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "sent %d messages, %d bytes; delivered %d, lost %d, duplicated %d",
		c.Sent.Messages, c.Sent.Bytes, c.Delivered, c.Lost, c.Duplicated)

	for _, t := range slices.Sorted(maps.Keys(c.ByType)) {
		fmt.Fprintf(&b, "\n  %-20s %9d messages %12d bytes", t, c.ByType[t].Messages, c.ByType[t].Bytes)
	}

	return b.String()
}

type counts struct {
	all                         Count
	delivered, lost, duplicated int
	byType                      map[string]*Count
	byLink                      map[Link]*Count
}

func (c *counts) recordSend(l Link, typ string, bytes int) {
	if c.byType == nil {
		c.byType = map[string]*Count{}
		c.byLink = map[Link]*Count{}
	}

	c.all.add(bytes)
	typeCount, linkCount := c.byType[typ], c.byLink[l]
	if typeCount == nil {
		typeCount = &Count{}
		c.byType[typ] = typeCount
	}

	if linkCount == nil {
		linkCount = &Count{}
		c.byLink[l] = linkCount
	}

	typeCount.add(bytes)
	linkCount.add(bytes)
}

// Counts returns the counts of the network traffic.
func (s *Sim[M]) Counts() Counts {
	c := Counts{Sent: s.counts.all, Delivered: s.counts.delivered, Lost: s.counts.lost,
		Duplicated: s.counts.duplicated, ByType: map[string]Count{}, ByLink: map[Link]Count{}}
	for t, n := range s.counts.byType {
		c.ByType[t] = *n
	}

	for l, n := range s.counts.byLink {
		c.ByLink[l] = *n
	}

	return c
}

// ResetCounts sets all counts to zero.
func (s *Sim[M]) ResetCounts() { s.counts = counts{} }

// trace keeps the last events; messages are formatted only when it is printed.
type trace[M any] struct {
	ring     []traceEntry[M]
	capacity int
	total    int
	format   func(M) string
}

type traceEntry[M any] struct {
	at        time.Duration
	action    string
	from, to  machine.NodeID
	isMessage bool
	msg       M
	text      string
}

func (t *trace[M]) add(e traceEntry[M]) {
	if len(t.ring) < t.capacity {
		t.ring = append(t.ring, e)
	} else {
		t.ring[t.total%t.capacity] = e
	}

	t.total++
}

// Trace formats the last events, oldest first.
func (s *Sim[M]) Trace() string {
	var b strings.Builder
	t := &s.trace
	if dropped := t.total - len(t.ring); dropped > 0 {
		fmt.Fprintf(&b, "… %d earlier events\n", dropped)
	}

	for i := range t.ring {
		e := t.ring[(t.total+i)%len(t.ring)]
		fmt.Fprintf(&b, "%12v %-8s", e.at, e.action)
		if e.from != 0 {
			fmt.Fprintf(&b, " %v→%v", e.from, e.to)
		} else if e.to != 0 {
			fmt.Fprintf(&b, " %v", e.to)
		}

		if e.text != "" {
			fmt.Fprintf(&b, " %s", e.text)
		}
		if e.isMessage {
			fmt.Fprintf(&b, " %s", t.format(e.msg))
		}

		b.WriteByte('\n')
	}

	return b.String()
}

// Format formats a message as it appears in a trace.
func (s *Sim[M]) Format(m M) string { return s.cfg.Format(m) }
