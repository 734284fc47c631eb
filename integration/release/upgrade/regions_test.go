package upgrade

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/releases"
)

const (
	// linkedSecret is the common end of the secrets of the clusters, the links and the API.
	linkedSecret = "0123456789abcdef0123456789abcdef"
	// linkedLogBytes is how much a region keeps for one that is away.
	linkedLogBytes = 64 << 10
	linkedPatience = 2 * time.Minute
)

// linkedRegion is a cluster of processes of samples/comments, behind a load balancer.
type linkedRegion struct {
	*linkedRegions
	name     string
	listen   []string // of each silo
	web      []string
	monitor  []string
	running  []*child.Process
	balancer *httptest.Server
}

// linkedRegions has the regions eu and us, and the comments that either has acknowledged.
type linkedRegions struct {
	*testing.T
	dir     string
	eu, us  *linkedRegion
	written []string
}

func newLinkedRegions(t *testing.T) *linkedRegions {
	w := &linkedRegions{T: t, dir: t.TempDir()}
	w.eu, w.us = w.newRegion("eu", 1), w.newRegion("us", 3)
	return w
}

func (w *linkedRegions) newRegion(name string, silos int) *linkedRegion {
	addrs, err := child.SiloAddrs(3 * silos)
	require.NoError(w, err)
	r := &linkedRegion{
		linkedRegions: w, name: name, running: make([]*child.Process, silos),
		listen: addrs[:silos], web: addrs[silos : 2*silos], monitor: addrs[2*silos:],
	}

	var turn atomic.Int64
	r.balancer = httptest.NewServer(&httputil.ReverseProxy{
		Rewrite: func(p *httputil.ProxyRequest) {
			p.SetURL(&url.URL{Scheme: "http", Host: r.web[turn.Add(1)%int64(silos)]})
		},
		ErrorLog: log.New(io.Discard, "", 0),
	})

	w.Cleanup(func() {
		for i, p := range r.running {
			if p == nil {
				continue
			}

			p.Kill()
			if w.Failed() {
				w.Logf("silo %d of %s:\n%s", i, name, p.Log())
			}
		}

		r.balancer.CloseClientConnections()
		r.balancer.Close()
	})

	return r
}

// launch starts some silos with one build.
func (r *linkedRegion) launch(exe string, some ...int) {
	for _, i := range some {
		command := []string{
			"env", "-i", "GORACE=report_bugs=0", "REGION=" + r.name, "REGIONS=eu=" + r.eu.balancer.URL + ",us=" + r.us.balancer.URL,
			"REGION_SECRET=regions" + linkedSecret, fmt.Sprint("REGION_LOG_BYTES=", linkedLogBytes), "API_TOKEN=api" + linkedSecret,
			"MARTINELLI_SECRET=" + r.name + linkedSecret, "JOIN=" + strings.Join(r.listen, ","), "LISTEN=" + r.listen[i],
			"HTTP=" + r.web[i], "MONITOR=" + r.monitor[i], "DATA=" + filepath.Join(r.dir, fmt.Sprint(r.name, i)), exe,
		}

		var err error
		r.running[i], err = child.Start(child.Options{Command: command, Take: func([]byte) bool { return true }})
		require.NoError(r, err)
	}
}

// start is launch, and returns when the silos are ready.
func (r *linkedRegion) start(exe string, some ...int) {
	r.launch(exe, some...)
	for _, i := range some {
		r.eventually(func(c *assert.CollectT) {
			_, _, err := r.page(i, "")
			assert.NoError(c, err)
		})
	}
}

// stop shuts a silo down gracefully.
func (r *linkedRegion) stop(i int) {
	p := r.running[i]
	require.NoError(r, p.Signal(syscall.SIGTERM))
	<-p.Exited()
	require.NoError(r, p.Err(), p.Log())
	r.running[i] = nil
}

func (w *linkedRegions) eventually(check func(*assert.CollectT)) {
	w.Helper()
	require.EventuallyWithT(w, check, linkedPatience, 200*time.Millisecond)
}

// call calls a method of the one wine at a silo. It returns the session token of the answer.
func (r *linkedRegion) call(i int, method string, arguments, result any, headers map[string]string) (token string, _ error) {
	body, err := json.Marshal(arguments)
	if err != nil {
		return "", err
	}

	address := "http://" + r.web[i] + "/api/grains/comments.Wine/rioja/" + method
	request, err := http.NewRequestWithContext(r.Context(), http.MethodPost, address, bytes.NewReader(body))
	if err != nil {
		return "", err
	}

	request.Header.Set("Authorization", "Bearer api"+linkedSecret)
	for name, value := range headers {
		request.Header.Set(name, value)
	}

	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()

	body, err = io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		return "", errors.Join(err, fmt.Errorf("%s at silo %d of %s: %s: %s", method, i, r.name, response.Status, body))
	}

	return response.Header.Get("Martinelli-Session"), json.Unmarshal(body, result)
}

// page returns the ids of the comments, and their count.
func (r *linkedRegion) page(i int, token string) (ids []string, count int64, err error) {
	var page struct {
		Count    json.Number
		Comments []struct{ ID string }
	}

	if _, err := r.call(i, "Page", struct{}{}, &page, map[string]string{"Martinelli-Session": token}); err != nil {
		return nil, 0, err
	}

	for _, c := range page.Comments {
		ids = append(ids, c.ID)
	}

	count, err = page.Count.Int64()
	return ids, count, err
}

// comment adds one comment through a silo, and returns a session token that covers it.
func (r *linkedRegion) comment(i int, text string) (token string) {
	r.Helper()
	headers := map[string]string{"Martinelli-Session": "new", "Idempotency-Key": fmt.Sprint("comment-", len(r.written))}
	var id string
	r.eventually(func(c *assert.CollectT) {
		var err error
		token, err = r.call(i, "Comment", map[string]string{"text": text, "answers": ""}, &id, headers)
		assert.NoError(c, err)
	})

	r.written = append(r.written, id)
	return token
}

// requireAll requires that each running silo shows exactly the acknowledged comments, as soon as it has accepted the token.
func (r *linkedRegion) requireAll(token string) {
	r.Helper()
	for i, p := range r.running {
		if p == nil {
			continue
		}

		var ids []string
		var count int64
		r.eventually(func(c *assert.CollectT) {
			var err error
			ids, count, err = r.page(i, token)
			assert.NoError(c, err)
		})

		require.Equal(r, slices.Sorted(slices.Values(r.written)), slices.Sorted(slices.Values(ids)), "silo %d of %s", i, r.name)
		require.EqualValues(r, len(r.written), count, "silo %d of %s", i, r.name)
	}
}

// replicateBothWays writes in each region, and reads in the other.
func (w *linkedRegions) replicateBothWays(stage string) {
	w.Helper()
	w.Log(stage)
	w.us.requireAll(w.eu.comment(0, stage))

	var token string
	for i := range w.us.running {
		token = w.us.comment(i, stage)
	}

	w.eu.requireAll(token)
	for _, r := range []*linkedRegion{w.eu, w.us} {
		r.awaitGauge("link_up", func(up float64) bool { return up == 1 })
	}
}

// awaitGauge waits until some silo reports a metric of the region, such as link_up, with an acceptable value.
func (r *linkedRegion) awaitGauge(name string, accept func(float64) bool) {
	r.Helper()
	line := regexp.MustCompile(`(?m)^martinelli_region_` + name + `\b.* (\S+)$`)
	reports := func(monitor string) bool {
		response, err := http.Get("http://" + monitor + "/metrics")
		if err != nil {
			return false
		}
		defer response.Body.Close()

		page, _ := io.ReadAll(response.Body) // a page that is cut short is asked for again
		found := line.FindSubmatch(page)
		if found == nil {
			return false
		}

		value, err := strconv.ParseFloat(string(found[1]), 64)
		return err == nil && accept(value)
	}

	r.eventually(func(c *assert.CollectT) {
		assert.True(c, slices.ContainsFunc(r.monitor, reports), "%s of %s", name, r.name)
	})
}

// overflow writes more than the log keeps, so that a region which is down has to fetch the variables in full.
func (r *linkedRegion) overflow() (token string) {
	for range 4 {
		token = r.comment(0, strings.Repeat("x", linkedLogBytes/2))
	}
	r.awaitGauge("log_bytes", func(n float64) bool { return n <= linkedLogBytes })
	return token
}

// firstWithRegions is release 0.4. Its silos cannot run beside this build, but its regions can.
const firstWithRegions = "2c29b50"

// commentsOf returns the sample's command as a release and as this checkout build it.
func commentsOf(t *testing.T, commit string) (release, this string) {
	release, this, err := releases.Sample(t.Context(), commit, "./samples/comments/cmd/comments", t.TempDir())
	if errors.Is(err, releases.ErrNoHistory) && os.Getenv("CI") == "" {
		t.Skip(err)
	}

	require.NoError(t, err)
	return release, this
}

// upgradeInOneStep stops all silos, and starts them with another build.
func (r *linkedRegion) upgradeInOneStep(exe string) {
	var all []int
	for i := range r.running {
		r.stop(i)
		all = append(all, i)
	}

	r.start(exe, all...)
}

func TestLinkedRegionsOfEarlierReleases(t *testing.T) {
	t.Parallel()
	for _, commit := range []string{firstWithRegions, releases.Release} {
		t.Run(commit, func(t *testing.T) { upgradeLinkedRegions(t, commit) })
	}
}

// upgradeLinkedRegions begins with a release in both regions, and upgrades eu first. If it is the last release, us is then upgraded
// one silo at a time, with a rollback in between. A session token of either build must be good in the other.
func upgradeLinkedRegions(t *testing.T, commit string) {
	turn(t)
	release, this := commentsOf(t, commit)
	w := newLinkedRegions(t)
	eu, us := w.eu, w.us

	us.start(release, 0, 1, 2)
	eu.start(release, 0)
	w.replicateBothWays("both regions have the release")
	eu.stop(0)
	us.comment(0, "while eu is upgraded")
	eu.start(this, 0)
	w.replicateBothWays("eu is upgraded")

	eu.stop(0)
	token := us.overflow()
	eu.start(this, 0)
	eu.requireAll(token)
	w.replicateBothWays("this build has fetched the variables from the release")
	for _, p := range us.running {
		p.Kill()
	}
	token = eu.overflow()
	us.start(release, 0, 1, 2)
	us.requireAll(token)
	w.replicateBothWays("the release has fetched the variables from this build")

	replace := func(exe, what string, some ...int) {
		for _, i := range some {
			us.stop(i)
			eu.comment(0, "while a silo of us is down")
			us.start(exe, i)
			w.replicateBothWays(fmt.Sprintf("silo %d of us is %s", i, what))
		}
	}
	if commit == releases.Release {
		replace(this, "upgraded", 0, 1)
		replace(release, "rolled back", 0, 1)
		replace(this, "upgraded again", 0, 1, 2)
	} else {
		us.upgradeInOneStep(this)
		w.replicateBothWays("us is upgraded")
	}

	for _, name := range builtInVariables { // Release 0.4 would warn of each that a ledger has taken.
		for _, r := range []*linkedRegion{eu, us} {
			require.ErrorContains(t, r.operator().DropGlobal(t.Context(), name), "has had no global variable of that name")
		}
	}
}
