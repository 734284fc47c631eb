package text

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/wasm"
	"github.com/martinelli-go/martinelli/integration/bench/internal/text/trace"
	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/stats"
)

// This file has the part peers. Four programs replay the same trace in turns, each round in a new process. Each prints its
// time to apply the edits, the size of its saved state, and its time to load that. The programs are in the directories
// replay and peers.

// compared are the traces that have bars of time and size.
var compared = []string{"automerge-paper", "seph-blog1"}

// rival is a program that replays a script, with what it has needed in each round.
type rival struct {
	name        string
	command     []string
	apply, load report.Costs
	saved       float64
}

// peers replays traces with crdt.Text, natively and in WebAssembly, and with Yjs and Loro.
func (r *run) peers(ctx context.Context) error {
	rivals, err := r.rivals(ctx)
	if err != nil {
		return err
	}

	for _, name := range compared {
		if err := r.compare(ctx, name, slices.Clone(rivals)); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}

	return nil
}

func (r *run) rivals(ctx context.Context) ([]rival, error) {
	source := filepath.Join(r.Root, home, "replay")
	native := filepath.Join(r.Dir, "replay")
	scripts := filepath.Join(r.Root, home, "peers")
	all := []rival{
		{name: "crdt.Text, natively", command: []string{native}},
		{name: "crdt.Text, in WebAssembly", command: []string{"node", filepath.Join(scripts, "wasm.js"), r.Dir}},
	}

	for _, name := range []string{"yjs", "loro-crdt"} {
		var installed struct{ Version string }
		b, err := os.ReadFile(filepath.Join(scripts, "node_modules", name, "package.json"))
		if err == nil {
			err = json.Unmarshal(b, &installed)
		}

		if err != nil {
			return nil, fmt.Errorf("%w: run make bench-text, which installs it", err)
		}

		all = append(all, rival{name: name + " " + installed.Version, command: []string{"node", filepath.Join(scripts, "replay.js"), name}})
	}

	r.Say("building")
	node, err := child.Run(ctx, r.Dir, "node", "--version")
	r.Environment += "; Node.js " + strings.TrimSpace(node.Output)

	return all, errors.Join(err, child.Build(ctx, r.Root, source, native), wasm.Build(ctx, source, r.Dir))
}

// compare lets the rivals take turns. Who begins changes with the round.
func (r *run) compare(ctx context.Context, name string, rivals []rival) error {
	t, err := r.read(name)
	if err != nil {
		return err
	}

	file := filepath.Join(r.Dir, "script.json")
	script, err := json.Marshal(t.Script())
	if err := errors.Join(err, os.WriteFile(file, script, 0o600)); err != nil {
		return err
	}

	for round := range r.rounds {
		r.Say("%s, round %d of %d", name, round+1, r.rounds)
		for i := range rivals {
			if err := rivals[(i+round)%len(rivals)].replay(ctx, file); err != nil {
				return err
			}
		}
	}

	s := r.Section(fmt.Sprintf("%s, %d transactions", name, len(t.Transactions)), report.Row{"", "apply", "saved bytes", "load, edit and read"})
	for _, v := range rivals {
		s.Rows = append(s.Rows, report.Row{v.name, report.Nanos(v.apply.Median(report.Time)), int(v.saved), report.Nanos(v.load.Median(report.Time))})
	}

	native := rivals[0]
	page := rivals[1]
	yjs := rivals[2]
	loro := rivals[3]
	r.AtMost(name+": time natively ÷ Loro", report.Ratio(native.apply, loro.apply, report.Time), 0.5)
	r.AtMost(name+": time in WebAssembly ÷ Yjs", report.Ratio(page.apply, yjs.apply, report.Time), 1)
	r.AtMost(name+": loading natively ÷ Yjs", report.Ratio(native.load, yjs.load, report.Time), 1)
	r.AtMost(name+": loading in WebAssembly ÷ Yjs", report.Ratio(page.load, yjs.load, report.Time), 1)
	r.AtMost(name+": saved state ÷ Yjs", native.saved/yjs.saved, 1)
	r.Figure(name+": saved state ÷ Loro without history (goal: 1)", native.saved/loro.saved)

	return nil
}

// replay makes one round, in a new process.
func (v *rival) replay(ctx context.Context, script string) error {
	ran, err := child.Run(ctx, "", v.command[0], slices.Concat(v.command[1:], []string{script})...)
	if err != nil {
		return err
	}

	var result trace.Result
	if err := json.Unmarshal([]byte(ran.Output), &result); err != nil || !result.Right {
		return fmt.Errorf("%s does not give the final text: %s", v.name, ran.Output)
	}

	v.apply, v.load = append(v.apply, report.Cost{Time: result.Apply}), append(v.load, report.Cost{Time: stats.Median(result.Loads)})
	v.saved = float64(result.Saved)
	return nil
}
