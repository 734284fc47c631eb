package upgrade

import (
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/releases"
)

var builtInVariables = []string{"martinelli.logins", "martinelli.revocations"}

func (r *linkedRegion) operator() *cluster.Operator {
	config := cluster.Config{Silos: strings.Join(r.listen, ","), Logger: slog.New(slog.DiscardHandler)}
	o, err := cluster.Operate(r.Context(), config, r.name+linkedSecret)
	require.NoError(r, err)
	r.Cleanup(func() { _ = o.Close() })
	return o
}

// awaitWarning waits until a health warning has a text.
func (r *linkedRegion) awaitWarning(text string) {
	r.Helper()
	o := r.operator()
	r.eventually(func(c *assert.CollectT) {
		report, err := o.Inspect(r.Context(), cluster.Inspection{})
		require.NoError(c, err)
		assert.Contains(c, fmt.Sprint(report.Troubles), text)
	})
}

func (r *linkedRegion) revoke() {
	r.Helper()
	response, err := http.Post("http://"+r.web[0]+"/revoke", "", nil)
	require.NoError(r, err)
	require.NoError(r, response.Body.Close())
	require.Equal(r, http.StatusOK, response.StatusCode)
}

// This follows the changelog's steps for regions that have shared logins and a revocation.
func TestRollbackOfLinkedRegionsWithBuiltInVariables(t *testing.T) {
	turn(t)
	release, _, err := releases.Sample(t.Context(), "./samples/comments/cmd/comments", t.TempDir())
	if errors.Is(err, releases.ErrNoHistory) && os.Getenv("CI") == "" {
		t.Skip(err)
	}
	require.NoError(t, err)
	this := filepath.Join(t.TempDir(), "revoking")
	require.NoError(t, child.Build(t.Context(), ".", "./revoking", this))
	w := newLinkedRegions(t)
	eu, us := w.eu, w.us
	us.start(this, 0, 1, 2)
	eu.start(this, 0)
	w.replicateBothWays("both regions are upgraded")
	eu.revoke()
	w.replicateBothWays("a revocation has arrived")

	for i := range us.running {
		us.stop(i)
		us.start(release, i)
		w.replicateBothWays(fmt.Sprintf("silo %d of us is rolled back", i))
	}
	us.awaitWarning("this global variable is in no build")
	eu.revoke()
	eu.awaitWarning("region us has an earlier release")
	w.replicateBothWays("a later revocation waits in eu")

	// A silo that was killed has the built-in variables in its log.
	eu.running[0].Kill()
	eu.launch(release, 0)
	w.eventually(func(c *assert.CollectT) {
		assert.Contains(c, eu.running[0].Log(), "the silo cannot go on with this build")
	})
	<-eu.running[0].Exited()
	eu.start(this, 0)
	eu.stop(0)
	eu.start(release, 0)
	w.replicateBothWays("eu is rolled back")
	data, err := us.operator().Data(t.Context())
	require.NoError(t, err)
	_, err = data.Erase(t.Context(), []cluster.EraseKey{{Kind: "comments", Key: "another wine"}}, cluster.EraseOptions{})
	assert.NoError(t, err)

	eu.stop(0)
	token := us.overflow()
	eu.launch(release, 0)
	eu.awaitWarning("so it cannot send states")
	for _, name := range builtInVariables {
		require.NoError(t, us.operator().DropGlobal(t.Context(), name))
	}
	eu.requireAll(token)
	w.replicateBothWays("the built-in variables are dropped")

	eu.stop(0)
	eu.start(this, 0)
	eu.revoke()
	w.replicateBothWays("eu is upgraded again")
}
