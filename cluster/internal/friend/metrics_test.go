package friend

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/cluster/internal/grant/signing"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

func TestAWrongSignatureIsCounted(t *testing.T) {
	t.Parallel()

	p := Unit{Changes: []commit.Change{change}, Bases: []grant.Point{{}}}
	r := Request{Units: [][]byte{append(p.Append(nil), make([]byte, grant.SignatureSize)...)}}
	n := Notary{Authority: signing.NewAuthority([]byte("secret"), "c")}
	a := Answer{Results: n.deliver(r.Units)}
	var tally Tally
	var found wire.Findings
	tally.Count(r, a, n.Forged)
	tally.Examine(&found)

	var counted []string
	for _, f := range found.Figures {
		if f.Value == 1 {
			counted = append(counted, fmt.Sprint(f.Name, f.Labels))
		}
	}

	require.Equal(t, []string{"martinelli_friend_changes_total[result refused]", "martinelli_friend_bad_signatures_total[]"}, counted)
}
