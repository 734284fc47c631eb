package linked

import (
	"fmt"
	"strings"

	"github.com/martinelli-go/martinelli/txn/commit"
)

// noteEntry adds the commands of an entry that concern regions to the history.
func (c *Cluster) noteEntry(pos uint64, entry, result []byte) {
	commands, _ := commit.DecodeEntry(entry)
	results, _ := commit.DecodeResults(result)
	if len(results) != len(commands) {
		c.n.Fail("silos", "entry %d of %s has %d commands and %d results: %v", pos, c.ID, len(commands), len(results), c.Ledger().Halted())
	}

	for i, command := range commands {
		text := describe(command)
		if text == "" {
			continue
		}

		if results[i].Reason != "" {
			text += "; refused: " + results[i].Reason
		}
		c.n.Note("%s@%d %s", c.ID, pos, text)
	}
}

func describe(command commit.Command) string {
	switch command := command.(type) {
	case commit.Import:
		return describeImport(command)
	case commit.Decision:
		return describeDecision(command)
	case commit.SetRegion:
		return fmt.Sprintf("sets the region up, with the origin %s", originName(commit.Serial{Origin: commit.RegionID{Cluster: command.Cluster}.Origin()}))
	case commit.Republish:
		var variables []string
		for _, change := range command.Changes {
			variables = append(variables, change.Variable.String())
		}

		return "republishes " + strings.Join(variables, ", ")
	case commit.SetOther, commit.Erase, commit.Purge, commit.Left, commit.Tidy:
		return fmt.Sprintf("%T%+v", command, command)
	}

	return ""
}

func describeDecision(d commit.Decision) string {
	var words []string
	for _, op := range d.Ops {
		words = append(words, op.Variable.String())
	}
	for _, write := range d.Writes {
		if write.Key.Grain.Kind() == commit.HistoryKey.Grain.Kind() && write.Key != commit.HistoryKey {
			words = append(words, "the record "+string(write.Value))
		}
	}

	if len(words) == 0 {
		return ""
	}

	return "writes " + strings.Join(words, " ")
}

func describeImport(in commit.Import) string {
	text := fmt.Sprintf("imports from %s, which has %s:", in.From.Cluster, Describe(in.Has))
	if p := in.Piece; p != nil {
		return fmt.Sprintf("%s piece %d with %d changes, from %s; last: %v", text, p.Number, len(p.Changes), Describe(p.Transfer.Start), p.Last)
	}

	var serials commit.Vector
	for _, e := range in.Entries {
		serials = append(serials, e.Serial)
	}

	return text + " " + Describe(serials)
}

// Describe returns a short form of a vector, for the history.
func Describe(v commit.Vector) string {
	var words []string
	for _, s := range v {
		words = append(words, fmt.Sprint(originName(s), ":", s.Number))
	}

	return "[" + strings.Join(words, " ") + "]"
}

func originName(s commit.Serial) string { return fmt.Sprintf("%04x", uint16(s.Origin)) }
