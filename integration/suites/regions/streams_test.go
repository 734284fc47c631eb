package regions

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
)

// balanced ends each stream of a region after a time, as some load balancers do.
func balanced(lasts time.Duration) func(*silo.Config) {
	return func(c *silo.Config) {
		inner := c.Region.Transport
		c.Region.Transport = roundTripper(func(r *http.Request) (*http.Response, error) {
			ctx, cancel := context.WithCancel(r.Context())
			time.AfterFunc(lasts, cancel)
			return inner.RoundTrip(r.WithContext(ctx))
		})
	}
}

// All variables are in one page, which takes longer than a stream lasts.
func TestATransferOutlastsItsStreams(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		w.start("eu", 1, shortLog).fill()
		w.locked(func() { w.delay = 400 * time.Millisecond })
		us := w.start("us", 1, balanced(4*time.Second))
		w.awaitTotal(20, us)
		require.Equal(t, 20, us.wines())

		us.awaitHealth()
		for range 100 {
			time.Sleep(time.Second / 5)
			require.Empty(t, us.status().Region.Links[0].Problem, "a link that is back at once works")
		}
	})
}

func TestAVariableThatNoStreamCarriesIsATrouble(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu := w.start("eu", 1, shortLog)
		for i := range 12 {
			must(GetAuthor(eu, "ada").Comment(w.ctx, "large", fmt.Sprint(i, strings.Repeat("x", 100<<10))))
		}

		w.locked(func() { w.delay = 400 * time.Millisecond })
		us := w.start("us", 1, balanced(4*time.Second))
		us.awaitWarning("keep responses open for longer")
		w.locked(func() { w.delay = 0 })
		w.awaitTotal(12, us)
		us.awaitHealth()
	})
}

// slowAnswer passes 20 KiB a second, and keeps the deadline of its writer.
type slowAnswer struct {
	*answer
	deadline time.Time
}

func (a *slowAnswer) SetWriteDeadline(at time.Time) error {
	a.locked(func() { a.deadline = at })
	return nil
}

func (a *slowAnswer) Write(b []byte) (int, error) {
	a.WriteHeader(http.StatusOK)
	var deadline time.Time
	a.locked(func() { deadline = a.deadline })

	select {
	case <-time.After(time.Duration(len(b)) * time.Second / (20 << 10)):
		return a.answer.Write(b)
	case <-time.After(time.Until(deadline)):
		return 0, os.ErrDeadlineExceeded
	case <-a.ctx.Done():
		return 0, a.ctx.Err()
	}
}

func TestALargeBlockPassesASlowLink(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		large := func(c *silo.Config) { c.MaxMessage = 2 << 20 }
		eu := w.start("eu", 1, large)
		handler := eu.silos[0].RegionHandler()
		us := w.start("us", 1, large, func(c *silo.Config) {
			c.Region.Transport = roundTripper(func(r *http.Request) (*http.Response, error) {
				body, out := io.Pipe()
				a := &answer{
					line:     line{w, "us"},
					ctx:      r.Context(),
					out:      out,
					response: http.Response{Header: http.Header{}, Body: body},
					began:    make(chan struct{}),
				}

				context.AfterFunc(a.ctx, func() { out.Close() })
				go func() {
					defer out.Close()
					handler.ServeHTTP(&slowAnswer{answer: a}, r)
					a.WriteHeader(http.StatusOK)
				}()

				<-a.began
				return &a.response, nil
			})
		})

		must(GetAuthor(eu, "ada").Comment(w.ctx, "large", strings.Repeat("x", 1500<<10)))
		time.Sleep(time.Minute)
		w.awaitTotal(1, us)
	})
}

// The write comes when all builds have the variable, and before the ledger has heard of that.
func TestTheFirstWriteOfANewGlobalVariableIsGlobal(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu := w.start("eu", 1, without("motto"))
		us := w.start("us", 1)
		eu.comment("before", 1)
		w.awaitTotal(1, us)
		require.NoError(t, eu.restart(0, without("")))
		require.NoError(t, Motto.On(eu.silos[0]).Set(w.ctx, "first"))

		w.eventually("it has arrived", func() bool {
			motto, _, err := Motto.On(us).Value(w.ctx)
			return must(motto, err) == "first"
		})
	})
}

func TestASiloStopsAtAForeignWriteThatItsBuildLacks(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu, us := w.start("eu", 1), w.start("us", 3, onDisk)
		us.awaitHealth()
		behind := (us.leader() + 1) % 3
		us.kill(behind)
		require.NoError(t, Motto.On(eu).Set(w.ctx, "new"))
		eu.comment("after", 1)
		w.awaitTotal(1, us)
		require.ErrorContains(t, us.restart(behind, without("motto")), "motto")
		require.NoError(t, us.restart(behind, without("")))

		motto, _, err := Motto.On(us.silos[behind]).Value(w.ctx)
		require.Equal(t, "new", must(motto, err))
	})
}

// unreadAnswer is a connection whose other end does not read.
type unreadAnswer struct {
	*httptest.ResponseRecorder
	conn net.Conn
}

func (a unreadAnswer) SetWriteDeadline(at time.Time) error { return a.conn.SetWriteDeadline(at) }
func (a unreadAnswer) Write(b []byte) (int, error)         { return a.conn.Write(b) }

func TestAStreamThatNobodyReadsEndsWithItsSilo(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu := w.start("eu", 1)
		requests := make(chan *http.Request, 1)
		w.start("us", 1, func(c *silo.Config) {
			c.Region.Transport = roundTripper(func(r *http.Request) (*http.Response, error) {
				select {
				case requests <- r.WithContext(w.ctx):
				default:
				}

				<-r.Context().Done()
				return nil, r.Context().Err()
			})
		})

		conn, _ := net.Pipe()
		defer conn.Close()

		var ended atomic.Bool
		handler := eu.silos[0].RegionHandler()
		request := <-requests
		go func() {
			handler.ServeHTTP(unreadAnswer{httptest.NewRecorder(), conn}, request)
			ended.Store(true)
		}()

		time.Sleep(3 * time.Second)
		require.False(t, ended.Load())
		eu.stop(0)
		synctest.Wait()
		require.True(t, ended.Load())
	})
}

// Some variables have their only replica on the silo that is down.
func TestASenderThatCannotReadItsStatesSaysSo(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu := w.start("eu", 3, shortLog)
		eu.comment(erasedKey, 60)
		eu.kill((eu.leader() + 1) % 3)
		us := w.start("us", 1)
		w.eventually("the link names the family", func() bool {
			r := us.status().Region
			return r != nil && strings.Contains(r.Links[0].Problem, `cannot read a variable of "comments"`)
		})

		require.NotContains(t, us.status().Region.Links[0].Problem, erasedKey)
	})
}
