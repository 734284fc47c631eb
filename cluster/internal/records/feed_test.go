package records

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/txn/commit"
)

// A ledger is written as its entries: "a" is a transaction within it, and "x?", "x!" and "x." prepare, conclude and finish x. The
// first round has read up to "|".
func TestACutHasWholeBlocksWithTheirCauses(t *testing.T) {
	stages := map[string]commit.Stage{"?": commit.StagePrepared, "!": commit.StageConcluded, ".": commit.StageFinished}
	for name, c := range map[string]struct {
		ledgers     []string
		first, rest string
	}{
		"transactions within a ledger":   {[]string{"a | b", "c |"}, "a c", "b"},
		"a finish brings its decision":   {[]string{"| a x! b", "x? x. |"}, "a x! x.", "b"},
		"a decision brings its prepares": {[]string{"x! |", "| a x? b x. c"}, "x! a x.", "b c"},
		"a prepare brings nothing":       {[]string{"| x!", "x? y? | x."}, "", "x! x."},
		"causes have causes":             {[]string{"x! |", "| y? y. x? x.", "| a y! b"}, "x! y. x. a y!", "b"},
		"a finish was taken early":       {[]string{"|", "x. a |"}, "a", ""},
	} {
		all := make([]backlog, len(c.ledgers))
		least := make([]commit.Point, len(c.ledgers))
		for i, ledger := range c.ledgers {
			for word := range strings.FieldsSeq(ledger) {
				if word == "|" {
					least[i] = all[i].read
					continue
				}

				step := Step{Stage: stages[word[1:]]}
				if step.Stage != commit.StageAlone {
					step.Block = []byte(word[:1])
				}
				if step.Stage != commit.StagePrepared {
					step.Writes = []Stored{{Kind: word}}
				}

				all[i].read.Pos++
				all[i].entries = append(all[i].entries, Entry{Point: all[i].read, Steps: []Step{step}})
			}
		}

		for _, want := range []string{c.first, c.rest, ""} {
			var got []string
			for _, w := range cut(all, least) {
				got = append(got, w.Kind)
			}

			require.Equal(t, want, strings.Join(got, " "), name)
			for i, b := range all {
				require.EqualValues(t, len(b.entries), b.read.Pos-b.delivered.Pos, name)
				least[i] = b.read
			}
		}
	}
}
