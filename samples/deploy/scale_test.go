package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
)

// headless is the name server of a headless service, in memory. It has the address 10.0.0.host of each pod.
type headless struct{ hosts sync.Map }

// answer answers one question, in the form of DNS over TCP (RFC 1035).
func (h *headless) answer(c net.Conn) {
	defer c.Close()

	var size uint16
	if binary.Read(c, binary.BigEndian, &size) != nil {
		return
	}

	m := make([]byte, size)
	if _, err := io.ReadFull(c, m); err != nil {
		return
	}

	const header, typeA = 12, 1
	name := header + slices.Index(m[header:], 0) + 1
	m = m[:name+4] // with the type and the class
	copy(m[2:], []byte{0x81, 0x80, 0, 1, 0, 0, 0, 0, 0, 0})

	if m[name+1] == typeA {
		for host := range h.hosts.Range {
			m = append(m, 0xc0, header, 0, typeA, 0, 1, 0, 0, 0, 0, 0, 4, 10, 0, 0, host.(byte))
			m[7]++
		}
	}

	_, _ = c.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(m))), m...)) // who has gone does not want it
}

// newHeadless answers all lookups of the process until the test ends.
func newHeadless(t *testing.T) *headless {
	h := &headless{}
	before := net.DefaultResolver
	t.Cleanup(func() { net.DefaultResolver = before })

	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		near, far := net.Pipe()
		go h.answer(far)
		return near, nil
	}}

	_, _ = net.DefaultResolver.LookupHost(t.Context(), "visits-silos") // what package net makes once must belong to no bubble
	return h
}

// statefulSet runs silos with the settings of the manifest, on a network in memory.
type statefulSet struct {
	*testing.T
	dns     *headless
	network *silo.Network
	ledgers int
	volumes string
	pods    map[int]*silo.Silo // by ordinal
	hosts   map[int]byte
	visits  int64
}

// forget is the hour of Config.Forget here.
const forget = 30 * time.Second

func (s *statefulSet) within() context.Context {
	ctx, cancel := context.WithTimeout(s.Context(), forget*2/3)
	s.Cleanup(cancel)
	return ctx
}

// start starts pods at once: by ordinal, the host that each gets.
func (s *statefulSet) start(hosts map[int]byte) {
	s.Helper()
	maps.Copy(s.hosts, hosts)
	var all sync.WaitGroup
	var mu sync.Mutex
	for pod, host := range hosts {
		s.dns.hosts.Store(host, nil)
		env := manifest(s.T)
		c, err := config(func(name string) string {
			return strings.ReplaceAll(env[name], "$(POD_IP)", fmt.Sprint("10.0.0.", host))
		})
		require.NoError(s, err)

		c.Network, c.Advertise, c.Listen, c.TLS, c.Operators = s.network, c.Listen, "", silo.TLS{}, nil
		c.DataDir = filepath.Join(s.volumes, fmt.Sprint(pod), c.DataDir)
		c.Ledgers = s.ledgers
		c.Forget = forget
		c.Logger = slog.New(slog.NewTextHandler(s.Output(), &slog.HandlerOptions{Level: slog.LevelError}))

		ctx := s.within()
		all.Go(func() {
			started, err := silo.Start(ctx, c)
			mu.Lock()
			defer mu.Unlock()

			if assert.NoError(s, err, "pod %d", pod) {
				s.pods[pod] = started
			}
		})
	}

	all.Wait()
	if s.Failed() {
		s.FailNow()
	}
}

// stop stops pods at once. Their volumes stay.
func (s *statefulSet) stop(pods ...int) {
	var all sync.WaitGroup
	for _, pod := range pods {
		running, ctx := s.pods[pod], s.within()
		all.Go(func() { _ = running.Stop(ctx) }) // one that was killed has an error
	}

	all.Wait()
	for _, pod := range pods {
		s.dns.hosts.Delete(s.hosts[pod])
		delete(s.pods, pod)
	}
}

// remove removes a store as soon as the others have found its silo dead.
func (s *statefulSet) remove(store string) {
	config := cluster.Config{Silos: manifest(s.T)["MARTINELLI_SILOS"], Network: s.network.Messages, Listen: "siloctl:1"}
	admin, err := cluster.Operate(s.within(), config, "")
	require.NoError(s, err)
	defer admin.Close()

	require.EventuallyWithT(s, func(t *assert.CollectT) {
		require.NoError(t, admin.Remove(s.within(), store, false, nil))
	}, forget/2, 500*time.Millisecond)
}

// settle waits until the cluster is healthy, and all pods serve and vote. It returns their stores by ordinal.
func (s *statefulSet) settle() map[int]string {
	s.Helper()
	stores := map[int]string{}
	require.EventuallyWithT(s, func(t *assert.CollectT) {
		r, err := cluster.Inspect(s.within(), cluster.Config{
			Silos:   manifest(s.T)["MARTINELLI_SILOS"],
			Network: s.network.Messages,
			Listen:  "siloctl:1",
		}, cluster.Inspection{})
		require.NoError(t, err)
		require.Empty(t, r.Problems)

		for pod, running := range s.pods {
			i := slices.IndexFunc(r.Silos, func(o cluster.SiloReport) bool { return o.Addr == running.Addr() && o.State == "active" })
			require.NotEqual(t, -1, i)
			require.Equal(t, cluster.LogVoter, r.Silos[i].Log)
			stores[pod] = string(r.Silos[i].ID)
		}
	}, forget/2, 500*time.Millisecond)

	for _, running := range s.pods {
		s.visits++
		for page := range 4 {
			n, err := GetPage(running, fmt.Sprint(page)).Visit(s.within())
			require.NoError(s, err)
			require.Equal(s, s.visits, n)
		}
	}

	return stores
}

func TestScaling(t *testing.T) {
	dns := newHeadless(t)
	for _, ledgers := range []int{0, 3} {
		t.Run(fmt.Sprint("ledgers=", ledgers), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &statefulSet{
					T:       t,
					dns:     dns,
					network: silo.NewNetwork(),
					ledgers: ledgers,
					volumes: t.TempDir(),
					pods:    map[int]*silo.Silo{},
					hosts:   map[int]byte{},
				}
				defer func() { s.stop(slices.Collect(maps.Keys(s.pods))...) }()
				s.start(map[int]byte{0: 1, 1: 2, 2: 3})
				s.settle()
				s.start(map[int]byte{3: 4, 4: 5})
				first := s.settle()

				t.Log("down and up soon, and each pod gets the address of the other")
				s.stop(3, 4)
				s.settle()
				s.start(map[int]byte{3: 5, 4: 4})
				require.Equal(t, first, s.settle())

				t.Log("down until the cluster has removed the silos, and up with their volumes")
				s.stop(3, 4)
				s.settle()
				time.Sleep(forget + 10*time.Second)
				s.start(map[int]byte{3: 6, 4: 7})
				second := s.settle()
				for _, pod := range []int{3, 4} {
					require.NotEqual(t, first[pod], second[pod])
					require.FileExists(t, filepath.Join(s.volumes, fmt.Sprint(pod), "data/silo.removed-"+first[pod], "store.json"))
				}

				t.Log("a pod dies, and a new one gets its address")
				s.network.Kill(s.pods[4].Addr())
				s.stop(4)
				s.start(map[int]byte{5: 7})
				s.remove(second[4]) // It has handed nothing over, so the status is not healthy until then.
				third := s.settle()
				require.NotEqual(t, second[4], third[5])

				t.Log("down to none and up, and each pod gets the address of another")
				s.stop(0, 1, 2, 3, 5)
				s.start(map[int]byte{0: 2, 1: 3, 2: 6, 3: 7, 5: 1})
				require.Equal(t, third, s.settle())

				t.Log("up to seven and down to three at once, so that most voters stop")
				s.start(map[int]byte{6: 8, 7: 9})
				time.Sleep(5 * time.Second) // until the new pods have the logs
				s.stop(0, 1, 2, 3)
				s.settle()
			})
		})
	}
}

// All pods that exist are ready, so only the guard can tell Kubernetes that an eviction would cost the majority.
func TestGuardUsesUpTheBudgetWhileVotersAreMissing(t *testing.T) {
	dns := newHeadless(t)
	synctest.Test(t, func(t *testing.T) {
		s := &statefulSet{T: t, dns: dns, network: silo.NewNetwork(), volumes: t.TempDir(), pods: map[int]*silo.Silo{}, hosts: map[int]byte{}}
		defer func() { s.stop(slices.Collect(maps.Keys(s.pods))...) }()

		probe := func(h http.Handler) int {
			answer := httptest.NewRecorder()
			h.ServeHTTP(answer, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/readyz", nil))
			return answer.Code
		}
		theGuard := guard(cluster.Config{Silos: manifest(t)["JOIN"], Network: s.network.Messages, Listen: "guard:1"})

		s.start(map[int]byte{0: 1, 1: 2, 2: 3})
		s.start(map[int]byte{3: 4, 4: 5})
		s.settle()
		require.Equal(t, http.StatusOK, probe(theGuard))

		for _, pod := range []int{3, 4} {
			s.network.Kill(s.pods[pod].Addr())
		}
		s.stop(3, 4)
		require.Equal(t, http.StatusServiceUnavailable, probe(theGuard))

		time.Sleep(forget / 3)
		require.Equal(t, http.StatusServiceUnavailable, probe(theGuard))
		for _, running := range s.pods {
			require.Equal(t, http.StatusOK, probe(running.Handler()))
		}

		s.start(map[int]byte{3: 4, 4: 5})
		s.settle()
		require.Equal(t, http.StatusOK, probe(theGuard))
	})
}
