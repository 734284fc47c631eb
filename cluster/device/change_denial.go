package device

import (
	"fmt"
	"strings"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// GroupDenial returns the prefix of the reason that all changes of a group get when a rule has refused the change of one
// variable. Devices store reasons, so the text must not change.
func GroupDenial(variable wire.ID) string { return fmt.Sprintf("writing %.100v: ", variable) }

// DenialReasons returns the rule's message for each refused change, or "" for a change that no rule has refused.
func DenialReasons(refused []Refused) []string {
	byGroup := map[uint64]string{}
	for _, r := range refused {
		if message, found := strings.CutPrefix(r.Reason, GroupDenial(r.Variable)); found && r.Grouped() {
			byGroup[r.Group.ID] = message
		}
	}

	reasons := make([]string, len(refused))
	for i, r := range refused {
		if r.Refusal != commit.CauseDenied {
			continue
		}

		reasons[i] = r.Reason
		if byGroup[r.Group.ID] != "" {
			reasons[i] = byGroup[r.Group.ID]
		}
	}

	return reasons
}
