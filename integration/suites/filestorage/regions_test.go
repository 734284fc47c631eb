package filestorage

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/edge/store"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/codegen/martinelli/template/list"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
)

// stretched is the template as one cluster over the regions a, b and c. The first letter of an address is its region.
type stretched struct {
	*testing.T
	cluster *rig.Cluster

	mu      sync.Mutex
	serving map[string]*silo.Silo // for the devices and the HTTP requests of each region's user; nil while the user is offline
	conns   []session.Conn
}

// route sends a user to a silo.
func (s *stretched) route(user string, to int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.serving[user] = s.cluster.Silos[to]
}

// disconnect takes all users offline.
func (s *stretched) disconnect() {
	s.mu.Lock()
	defer s.mu.Unlock()

	clear(s.serving)
	for _, c := range s.conns {
		_ = c.Close() // a pipe has no error
	}
}

func (s *stretched) device(user string) *edge.Node {
	dial := func(context.Context, string) (session.Conn, error) {
		s.mu.Lock()
		defer s.mu.Unlock()

		if s.serving[user] == nil {
			return nil, errors.New("the device is offline")
		}

		conn := s.serving[user].EdgePipe(user)
		s.conns = append(s.conns, conn)
		return conn, nil
	}

	n, err := edge.Open(s.Context(), edge.Config{Grains: list.Grains(), Store: store.NewMemory(), Sync: "wss://list/edge", Dial: dial, Logger: rig.Quiet})
	require.NoError(s, err)
	s.Cleanup(func() { require.NoError(s, n.Close()) })

	return n
}

// want makes a request as the template's page does, and returns the body of the answer.
func (s *stretched) want(status int, user, method, path, body string) string {
	s.Helper()
	s.mu.Lock()
	at := s.serving[user]
	s.mu.Unlock()

	who := func(*http.Request) (string, error) { return user, nil }
	answer := httptest.NewRecorder()
	request := httptest.NewRequestWithContext(s.Context(), method, path, strings.NewReader(body))
	at.API(who, silo.APIConfig{Serve: []string{"items", "photos", "list.Janitor"}}).ServeHTTP(answer, request)
	require.Equal(s, status, answer.Code, "%s %s as %s: %s", method, path, user, answer.Body)

	return answer.Body.String()
}

// share has each user upload a photo for an item. Then all users must see all items and photos.
func (s *stretched) share(devices map[string]*edge.Node, item string, want map[string]list.Item) {
	ctx, cancel := context.WithTimeout(s.Context(), time.Minute)
	defer cancel()

	for user, d := range devices {
		require.NoError(s, rig.Flush(ctx, d), user)
		s.want(http.StatusCreated, user, http.MethodPut, "/files/photos/"+item+"-"+user, "photo of "+item+"-"+user)
	}

	for user, d := range devices {
		require.Eventually(s, func() bool {
			items, err := list.Items.On(d).All(ctx)
			return err == nil && maps.Equal(want, maps.Collect(items))
		}, 10*time.Second, 100*time.Millisecond, "the items of %s", user)

		for id := range want {
			require.Equal(s, "photo of "+id, s.want(http.StatusOK, user, http.MethodGet, "/files/photos/"+id, ""))
		}
	}
}

func TestTheTemplateRunsOverThreeRegions(t *testing.T) {
	simulated(t, func(t *testing.T) {
		base := silo.Config{Grains: list.Grains(), Rules: list.Rules(), Files: newBucket(t), DistantZones: true, LeaderZone: "a"}
		c := rig.New(base, "a0:1", "a1:1", "b0:1", "b1:1", "c0:1", "c1:1")
		for i := range c.Configs {
			c.Configs[i].Zone = c.Configs[i].Advertise[:1]
		}
		c.Network.Delay(func(from, to string) time.Duration {
			if from[0] == to[0] {
				return 0
			}
			return 40 * time.Millisecond
		})
		t.Cleanup(func() {
			c.Kill()
			time.Sleep(time.Second) // for the messages that are delayed
		})
		ctx := t.Context()
		s := &stretched{T: t, cluster: c, serving: map[string]*silo.Silo{}}
		require.NoError(t, c.Start(ctx))

		homes := map[string]int{"ada": 0, "bob": 2, "cyd": 4}
		devices := map[string]*edge.Node{}
		want := map[string]list.Item{}
		addOffline := func(item string) {
			for user, d := range devices {
				want[item+"-"+user] = list.Item{Text: item, Author: user}
				require.NoError(t, list.Items.On(d).Set(ctx, item+"-"+user, list.Item{Text: item, Author: user}))
				require.NotZero(t, d.Status().Pending)
			}
		}
		connect := func() {
			for user, home := range homes {
				s.route(user, home)
			}
		}
		for user := range homes {
			devices[user] = s.device(user)
		}
		addOffline("milk")
		connect()
		s.share(devices, "milk", want)

		// The leaders' region is lost while all are offline. Its user moves to another. Two users edit an item that it has accepted.
		s.disconnect()
		c.Kill(0, 1)
		addOffline("tea")
		require.NoError(t, list.Items.On(devices["bob"]).Update(ctx, "milk-ada", func(i *list.Item) { i.Done = true }))
		require.NoError(t, list.Items.On(devices["cyd"]).Update(ctx, "milk-ada", func(i *list.Item) { i.Text = "oat milk" }))
		want["milk-ada"] = list.Item{Text: "oat milk", Author: "ada", Done: true}
		homes["ada"] = 3
		connect()
		s.share(devices, "tea", want)

		require.Contains(t, s.want(http.StatusOK, "cyd", http.MethodPost, "/grains/list.Janitor/main/Sweep", "{}"), "Swept so far: 1")
		s.want(http.StatusNotFound, "ada", http.MethodGet, "/files/photos/milk-ada", "")
	})
}
