package overlay_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/machine/sim"
	"github.com/martinelli-go/martinelli/cluster/overlay"
	"github.com/martinelli-go/martinelli/cluster/overlay/overlaytest"
)

// A transcript is a text file: lines that begin with "> " are commands, and what follows is what happened.
// Each packet takes 1 ms. See stage.do for the commands.
func TestTranscripts(t *testing.T) {
	t.Parallel()

	files, err := filepath.Glob("testdata/*.txt")
	require.NoError(t, err)
	require.NotEmpty(t, files)

	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			want, err := os.ReadFile(file)
			require.NoError(t, err)
			s := stage{t: t}
			for line := range strings.Lines(string(want)) {
				if command, is := strings.CutPrefix(line, "> "); is {
					s.out.WriteString(line)
					s.do(strings.Fields(command))
				} else if line == "\n" || line[0] == '#' {
					s.out.WriteString(line)
				}
			}

			if *rewrite {
				require.NoError(t, os.WriteFile(file, []byte(s.out.String()), 0o644))
				return
			}

			require.Equal(t, string(want), s.out.String())
		})
	}
}

type stage struct {
	*overlaytest.Cluster
	t     *testing.T
	out   strings.Builder
	shown []string // kinds of messages, and "events"
	lose  []string // the kinds of the next messages to drop
}

func (s *stage) do(words []string) {
	var ids []machine.NodeID
	for _, word := range words[1:] {
		if n, err := strconv.Atoi(word); err == nil {
			ids = append(ids, machine.NodeID(n))
		}
	}

	switch words[0] {
	case "membership":
		var cfg overlay.Config
		require.NoError(s.t, cfg.Membership.UnmarshalText([]byte(words[1])))
		if len(ids) > 0 {
			cfg.Active = int(ids[0])
		}

		s.start(cfg)
	case "add": // its contacts
		s.Add(ids...)
	case "show":
		s.shown = words[1:]
	case "lose":
		s.lose = words[1:]
	case "run":
		d, err := time.ParseDuration(words[1])
		require.NoError(s.t, err)
		s.Sim.RunFor(d)
	case "broadcast": // node, group, text
		require.NoError(s.t, s.Node(ids[0]).Broadcast(overlay.Group(ids[1]), []byte(words[3])))
	case "subscribe": // node, group
		require.NoError(s.t, s.Node(ids[0]).Subscribe(overlay.Group(ids[1])))
	case "crash":
		s.Sim.Crash(ids[0])
	case "links":
		for _, n := range s.Nodes() {
			fmt.Fprintln(&s.out, n.ID(), n.Neighbours(overlay.Everybody))
		}
	default:
		s.t.Fatalf("unknown command %q", words[0])
	}
}

func (s *stage) start(cfg overlay.Config) {
	network := overlaytest.SimConfig()
	network.MinDelay = time.Millisecond
	network.MaxDelay = time.Millisecond
	s.Cluster = overlaytest.New(sim.New(1, network), cfg)

	s.OnEvent = func(n *overlaytest.Node, e overlay.Event) {
		if !slices.Contains(s.shown, "events") {
			return
		}

		text := strings.TrimPrefix(fmt.Sprintf("%T %v", e, e), "overlay.")
		if d, is := e.(overlay.Delivered); is {
			text = fmt.Sprintf("delivers %q at hop %d", d.Payload, d.Hops)
		}

		fmt.Fprintf(&s.out, "%7.3f %v %s\n", s.Sim.Now().Seconds(), n.ID(), text)
	}

	s.OnStart = func(n *overlaytest.Node) {
		require.NoError(s.t, n.SetHook("show", func(d overlay.Direction, to machine.NodeID, m overlay.Message) (f overlay.Fault) {
			if d != overlay.Outgoing {
				return f
			}

			note := ""
			if len(s.lose) > 0 && s.lose[0] == m.Kind.String() {
				s.lose = s.lose[1:]
				f.Drop = true
				note = " is lost"
			}

			if slices.Contains(s.shown, m.Kind.String()) {
				fmt.Fprintf(&s.out, "%7.3f %v→%v %v%s\n", s.Sim.Now().Seconds(), n.ID(), to, m, note)
			}

			return f
		}))
	}
}
