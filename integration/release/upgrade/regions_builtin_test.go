package upgrade

import (
	"log/slog"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/integration/internal/child"
)

var builtInVariables = []string{"martinelli.logins", "martinelli.revocations"}

func (r *linkedRegion) operator() *cluster.Operator {
	config := cluster.Config{Silos: strings.Join(r.listen, ","), Logger: slog.New(slog.DiscardHandler)}
	o, err := cluster.Operate(r.Context(), config, r.name+linkedSecret)
	require.NoError(r, err)
	r.Cleanup(func() { _ = o.Close() })
	return o
}

func (r *linkedRegion) revoke() {
	r.Helper()
	response, err := http.Post("http://"+r.web[0]+"/revoke", "", nil)
	require.NoError(r, err)
	require.NoError(r, response.Body.Close())
	require.Equal(r, http.StatusOK, response.StatusCode)
}

// Release 0.4 lacks the built-in variables, and its link would pause at a write of one.
func TestARevocationWaitsForARegionOfRelease04(t *testing.T) {
	turn(t)
	release, _ := commentsOf(t, firstWithRegions)
	this := filepath.Join(t.TempDir(), "revoking")
	require.NoError(t, child.Build(t.Context(), ".", "./revoking", this))

	w := newLinkedRegions(t)
	eu, us := w.eu, w.us
	us.start(release, 0, 1, 2)
	eu.start(this, 0)
	w.replicateBothWays("only eu is upgraded")
	eu.revoke()
	w.replicateBothWays("a revocation has stayed in eu")

	us.upgradeInOneStep(this)
	w.replicateBothWays("both regions are upgraded")
	eu.revoke()
	w.replicateBothWays("a revocation has been made since")
}
