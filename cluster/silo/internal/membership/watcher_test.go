package membership

import (
	"bytes"
	"log/slog"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo/internal/identity"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// The log reports once which silos serve, leave or are gone, and how. It reports nothing about the silos that were there before.
func TestTheLogTellsOfMembers(t *testing.T) {
	t.Parallel()

	var out bytes.Buffer
	self := &identity.Self{ID: "a", Config: identity.Config{Incarnation: 1, Views: &view.Holder{}, Log: slog.New(slog.NewTextHandler(&out, nil))}}
	s := NewWatcher(WatcherConfig{Self: self})

	table := func(number uint64, states ...view.State) *view.Table {
		t := &view.Table{Number: number}
		for i, state := range states {
			id := string(rune('a' + i))
			t.Members = append(t.Members, view.Member{Run: view.Run{ID: view.SiloID(id), Incarnation: 1}, State: state, Addr: id + ":1"})
		}

		return t
	}

	var before *view.Table
	for _, step := range []struct {
		now  *view.Table
		says string
	}{
		{table(1, view.Joining, view.Active, view.Active), ""},
		{table(2, view.Active, view.Active, view.Active), "this silo serves"},
		{table(3, view.Active, view.Leaving, view.Active, view.Joining), "another silo leaves: it gives its grains to the others b:1"},
		{table(4, view.Active, view.Dead, view.Dead, view.Active), "another silo is gone: the others serve its grains b:1\n" +
			"another silo was unreachable for longer than its lease, and is removed: the others serve its grains c:1\n" +
			"another silo serves d:1"},
		{table(5, view.Active, view.Dead, view.Dead, view.Active), ""},
		{table(6, view.Leaving, view.Dead, view.Dead, view.Active), "this silo leaves: it gives its grains to the others"},
		{table(7, view.Dead, view.Dead, view.Dead, view.Active), ""}, // the next incarnation of this silo is told, and does not count as another silo
	} {
		if step.now.Number == 7 {
			self.Incarnation++
		}

		out.Reset()
		s.logMemberChanges(before, step.now)
		said := regexp.MustCompile(`(?m)^.*msg="([^"]*)"(?: other=(\S+))?.*$`).ReplaceAllString(out.String(), "$1 $2")
		require.Equal(t, step.says, strings.ReplaceAll(strings.TrimSpace(said), " \n", "\n"), "view %d", step.now.Number)

		before = step.now
	}
}
