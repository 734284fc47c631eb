package device

import (
	"fmt"
	"strings"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// GroupDenial begins the reason that all changes of a group get when a rule has refused the change of one variable. Devices
// store reasons, so the text must not change.
func GroupDenial(variable wire.ID) string { return fmt.Sprintf("writing %.100v: ", variable) }

// DenialReasons returns the sentence of the rule for each refused change; "" for a change that no rule has refused.
func DenialReasons(all []Refused) []string {
	ofGroup := map[uint64]string{}
	for _, r := range all {
		if sentence, named := strings.CutPrefix(r.Reason, GroupDenial(r.Variable)); named && r.Grouped() {
			ofGroup[r.Group.ID] = sentence
		}
	}

	reasons := make([]string, len(all))
	for i, r := range all {
		if r.Refusal != commit.CauseDenied {
			continue
		}

		reasons[i] = r.Reason
		if ofGroup[r.Group.ID] != "" {
			reasons[i] = ofGroup[r.Group.ID]
		}
	}

	return reasons
}
