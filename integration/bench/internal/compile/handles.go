package compile

import (
	"context"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/martinelli-go/martinelli/integration/internal/child"
)

const (
	handlesProgram      = "integration/bench/internal/compile/testdata/handles"
	handlesTurns        = 9
	speedBar, memoryBar = 0.85, 1.15
)

// goals are the figures of the program that are reported without a bar.
var goals = map[string]bool{"Set.All": true, "five bare operators": true}

// handles compares the speed and memory of variables and operators at run time. It builds the program in testdata/handles in
// both checkouts, and runs the two in turns. Each line that they print has a name, a tab and a figure.
func (c *comparison) handles(ctx context.Context) error {
	c.Say("handles: building")
	var programs [2]string
	for i, root := range c.roots {
		programs[i] = filepath.Join(c.work, fmt.Sprint("handles", i))
		if err := child.Build(ctx, root, "./"+handlesProgram, programs[i]); err != nil {
			return err
		}
	}

	c.Say("handles: measuring")
	var names []string
	measured := map[string]*figures{}
	err := c.inTurns(handlesTurns, func(which int) error {
		said, err := child.Run(ctx, "", programs[which])
		if err != nil {
			return err
		}

		for line := range strings.Lines(said.Output) {
			name, text, _ := strings.Cut(strings.TrimSpace(line), "\t")
			figure, err := strconv.ParseFloat(text, 64)
			if err != nil {
				return fmt.Errorf("the program has printed %q", line)
			}

			if measured[name] == nil {
				names = append(names, name)
				measured[name] = new(figures)
			}

			measured[name][which] = append(measured[name][which], figure)
		}

		return nil
	})
	if err != nil {
		return err
	}

	section := c.section("Nanoseconds, or bytes, for each of 10,000 structs of two strings and an integer",
		"Variables are on one silo in memory. A change removes an element or adds it. It passes a feed and a flow.Network, or the bare operators.")
	for _, name := range names {
		section.Rows = append(section.Rows, measured[name].row(name))
		switch ratio := measured[name].ratio(); {
		case strings.HasPrefix(name, "bytes"):
			c.AtMost(name+" / "+release, ratio, memoryBar)
		case goals[name]:
			c.Figure("speed of "+name+" / "+release, 1/ratio)
		default:
			c.AtLeast("speed of "+name+" / "+release, 1/ratio, speedBar)
		}
	}

	return nil
}
