package site

import (
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coder/websocket"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/integration/internal/web"
)

func TestWatchesAndEventsResumeAtAnotherSilo(t *testing.T) {
	simulate(t, three, func(t *testing.T, w *world) {
		here, there := w.at(0), w.at(1)
		there.does(`POST /streams/sales/k {"item": "before"} => 204`)
		items := here.listen(`GET /variables/items/k`)
		sales := here.listen(`GET /streams/sales/k`)
		items.gets(`{"value":[]}`)
		sales.gets(`{"at":"1"}`)
		there.does(`POST /variables/items/k {"add": ["a"]} => 204`)
		items.gets(`{"added":["a"],"removed":[]}`)
		require.NoError(t, w.Stop(t.Context(), 0))

		items.gets("Unavailable", "closed")
		sales.gets("Unavailable", "closed")
		here.does(`GET /variables/items/k => 503 Unavailable not-run`)
		here.with("Last-Event-ID", items.id).listen(`GET /variables/items/k`).gets("Unavailable")

		resumed := there.with("Last-Event-ID", items.id).listen(`GET /variables/items/k`)
		there.does(`POST /variables/items/k {"add": ["b"], "remove": ["a"]} => 204`)
		resumed.gets(`{"added":["b"],"removed":["a"]}`)
		there.with("Last-Event-ID", items.id).listen(`GET /variables/items/k`).gets(`{"value":["b"]}`)
		require.NoError(t, web.Sales.At(w, "k").Publish(t.Context(), web.Sale{Item: "missed", Count: 2}))
		require.Contains(t, there.with("Last-Event-ID", sales.id).listen(`GET /streams/sales/k?after=start`).next(),
			`{"value":{"item":"missed","count":2},"at":"2"`)
	})
}

func TestSubscriptionsOutliveOtherSilos(t *testing.T) {
	simulate(t, three, func(t *testing.T, w *world) {
		u := w.at(0)
		var items, sales []*events
		for k := range 8 { // Some have their replica or their grain on the silo that dies.
			items = append(items, u.listen(fmt.Sprint(`GET /variables/items/`, k)))
			sales = append(sales, u.listen(fmt.Sprint(`GET /streams/sales/`, k)))
			items[k].next()
			sales[k].next()
		}

		time.Sleep(time.Second)
		w.Kill(1)
		w.Settle()

		for k := range 8 {
			u.does(fmt.Sprintf(`POST /variables/items/%d {"add": ["a"]} => 204
				POST /streams/sales/%[1]d {"item": "a"} => 204`, k))
			items[k].gets(`{"added":["a"],"removed":[]}`)
			require.Contains(t, sales[k].next(), `"item":"a"`)
		}
	})
}

func TestIteratorsResume(t *testing.T) {
	simulate(t, one, func(t *testing.T, w *world) {
		const count = `POST /grains/web.Room/r/Count [4, 100]`
		u := w.at(0)
		first := u.listen(count)
		first.gets(`{"value":1}`)
		again := u.with("Last-Event-ID", first.id)
		first.gets(`{"value":2}`)
		first.Close()
		time.Sleep(5 * time.Second)
		again.as("bob").does(count + ` => 410 StreamLost run`)
		rest := again.listen(count)
		rest.gets(`{"value":2}`, `{"value":3}`, `{"value":4}`, "end", "closed")
		u.with("Last-Event-ID", rest.id).does(count + ` => 204`)
		time.Sleep(31 * time.Second)
		again.does(count + ` => 410 StreamLost run`)
	})
}

func TestASlowWatcherHoldsNobodyUp(t *testing.T) {
	simulate(t, one, func(t *testing.T, w *world) {
		u := w.at(0)
		slow := u.listen(`GET /variables/likes/k`)
		deaf := u.listen(`GET /variables/likes/k`)

		for range 50 {
			u.does(`POST /variables/likes/k {"increment": 1} => 204`)
			time.Sleep(time.Millisecond)
		}

		slow.gets(`{"value":0}`, `{"value":1}`, `{"value":50}`)
		slow.Close()
		time.Sleep(31 * time.Second)
		deaf.gets(`{"value":0}`, "closed")
		require.Contains(t, w.metrics(0), "martinelli_api_slow_readers_total 1")
		require.Contains(t, w.metrics(0), "martinelli_api_event_streams 0")
	})
}

func TestASocketThatDoesNotReadIsClosed(t *testing.T) {
	simulate(t, one, func(t *testing.T, w *world) {
		u := w.at(0)
		conn, _, err := websocket.Dial(u.ctx, "ws://silo.test/api/socket", &websocket.DialOptions{HTTPClient: u.client})
		require.NoError(t, err)
		defer conn.CloseNow()

		deaf := &socket{t: t, conn: conn}
		deaf.send(`{"op":"hello","version":1,"token":"ada"}`)
		_, _, err = conn.Read(u.ctx)
		require.NoError(t, err)
		deaf.send(`{"id":1,"op":"watch","name":"likes","key":"k"}`)
		time.Sleep(29 * time.Second)
		require.Contains(t, w.metrics(0), "martinelli_api_sockets 1")

		time.Sleep(2 * time.Second)
		require.Contains(t, w.metrics(0), "martinelli_api_slow_readers_total 1")
		require.Contains(t, w.metrics(0), "martinelli_api_sockets 0")
	})
}

func TestRightsAreTakenAway(t *testing.T) {
	simulate(t, three, func(t *testing.T, w *world) {
		ctx := t.Context()
		u := w.at(0)
		notes := u.listen(`GET /variables/notes/alice`)
		cards := u.listen(`GET /views/by-owner?group=alice`)
		tags := u.listen(`GET /variables/tags`)
		s := u.socket("alice")
		bobs := u.as("bob").listen(`GET /variables/tags`)
		time.Sleep(time.Second)
		require.NoError(t, web.Banned.On(w).Add(ctx, "alice"))
		require.NoError(t, w.Silo(1).Recheck(ctx, web.Notes.At(w, "alice").ID()))
		require.NoError(t, w.Silo(1).Recheck(ctx, web.Cards.On(w).ID()))
		require.NoError(t, web.Notes.At(w.Silo(1), "alice").Add(ctx, "secret"))
		require.NoError(t, web.Cards.On(w).Add(ctx, web.Card{Owner: "alice", Open: true}))

		notes.gets(`{"value":[]}`, "Denied")
		cards.gets(`{"value":[]}`, "Denied")

		require.NoError(t, w.Silo(2).Revoke(ctx, "alice"))
		u.does(`POST /variables/tags {"add": ["t"]} => 204`)
		tags.gets(`{"value":[]}`, "Unavailable")
		s.does(`0 Unavailable not-run`)
		bobs.gets(`{"value":[]}`, `{"added":["t"],"removed":[]}`)
	})
}

func TestLoginsAreCheckedAgain(t *testing.T) {
	simulate(t, one, func(t *testing.T, w *world) {
		u := w.serve(0, silo.APIConfig{Serve: []string{"*"}, Every: time.Second})
		tags := u.listen(`GET /variables/tags`)
		cards := u.as("eve").listen(`GET /views/by-owner?group=eve`)
		w.signedOut.Store("alice")
		require.NoError(t, web.Banned.On(w).Add(t.Context(), "eve"))
		tags.gets(`{"value":[]}`, "Unauthenticated")
		cards.gets(`{"value":[]}`, "Denied")

		u.socket("bob").does(`{"op":"token"}
			> {"op":"token","token":"bob"}
			{"op":"token"}
			> {"op":"token","token":"carol"}
			0 Unauthenticated not-run`)
	})
}

func TestSocket(t *testing.T) {
	simulate(t, three, func(t *testing.T, w *world) {
		u := w.serve(0, silo.APIConfig{Serve: []string{"*"}, MaxBody: 10_000})
		s := u.socket("bob")
		s.does(`
			> {"op":"ping"}
			{"op":"pong"}
			> {"id":1,"op":"call","name":"web.Account","key":"a","method":"Deposit","body":[5],"once":"k"}
			{"id":1,"result":5}
			> {"id":1,"op":"call","name":"web.Account","key":"a","method":"Deposit","body":[5],"once":"k"}
			{"id":1,"result":5}
			> {"id":2,"op":"write","name":"notes","key":"bob","body":{"add":["a"]}}
			> {"id":3,"op":"watch","name":"notes","key":"bob"}
			> {"id":4,"op":"write","name":"notes","key":"bob","body":{"add":["b"],"remove":["a"]}}
			> {"id":5,"op":"write","name":"notes","key":"bob","body":{"add":["forbidden"]}}
			> {"id":6,"op":"write","name":"notes","key":"bob","body":{"remove":["a"]}}
			{"id":2,"result":null}
			{"id":3,"update":{"value":["a"]}}
			{"id":3,"update":{"added":["b"],"removed":["a"]},"ack":4}
			{"id":4,"result":null}
			5 Denied not-run
			{"id":3,"update":{"added":[],"removed":[]},"ack":6}
			{"id":6,"result":null}
			> {"id":7,"op":"call","name":"web.Room","key":"r","method":"Count","body":[2,0],"window":1}
			{"id":7,"update":{"value":1}}
			nothing
			> {"id":7,"op":"more","window":1}
			{"id":7,"update":{"value":2}}
			{"id":7,"result":null}
			> {"id":8,"op":"write","name":"title","body":{"set":"` + strings.Repeat("x", 100_000) + `"}}
			8 TooLarge not-run
			> {"id":8,"op":"write","name":"title","body":{"set":"` + strings.Repeat("x", 9000) + `"}}
			{"id":8,"result":null}
			> {"colour":1,"id":9}
			9 BadRequest not-run colour
			> {"id":10,"op":"observe","name":"web.Listener"}
			{"id":10,"update":{"ref":"10"}}
			> {"id":11,"op":"call","name":"web.Room","key":"r","method":"Join","body":["10"]}
			{"id":11,"result":null}`)

		s.send("%4096s", `{"op":"ping"}`) // The silo reads so much at first.
		s.does(`{"op":"pong"}`)
		u.socket("eve").does(`> {"id":1,"op":"call","name":"web.Room","key":"r","method":"Join","body":["10"]}
			1 BadRequest not-run listener`)
		w.at(1).does(`POST /grains/web.Room/r/Say ["hi"] => 204`)
		s.does(`{"id":10,"update":{"method":"Said","args":{"who":"alice","text":"hi"}}}
			> {"id":10,"op":"read","name":"tags"}
			0 BadRequest not-run id`)
		u.dial().does(`> {"op":"hello","version":2}
			0 Unsupported not-run`)
	})
}

// The socket adds thousands to a counter, and somebody else ones.
func TestAnUpdateHasExactlyTheWritesThatAreAcknowledged(t *testing.T) {
	simulate(t, graintest.Config{Silos: 3, Lag: 20 * time.Millisecond}, func(t *testing.T, w *world) {
		const writes = 20
		s := w.at(0).socket("alice")
		other := w.at(1)
		s.send(`{"id":100,"op":"watch","name":"likes","key":"k"}`)
		var all sync.WaitGroup
		defer all.Wait()

		for id := 1; id <= writes; id++ {
			all.Go(func() { other.does(`POST /variables/likes/k {"increment": 1} => 204`) })
			s.send(`{"id":%d,"op":"write","name":"likes","key":"k","body":{"increment":1000},"once":%q}`, id, strings.Repeat("k", id%2*id))
			time.Sleep(5 * time.Millisecond)
		}

		for acknowledged, value := 0, 0; value < 1001*writes; {
			var m struct {
				Update *struct{ Value int }
				Ack    int
			}

			message := s.next()
			require.NoError(t, json.Unmarshal([]byte(message), &m), message)
			if m.Update != nil {
				acknowledged = max(acknowledged, m.Ack)
				value = m.Update.Value
				require.Equal(t, acknowledged, value/1000)
			}
		}
	})
}

func TestAQuietWatchLastsUntilShutdown(t *testing.T) {
	simulate(t, one, func(t *testing.T, w *world) {
		u := w.at(0)
		tags := u.listen(`GET /variables/tags`)
		time.AfterFunc(45*time.Second, func() { u.does(`POST /variables/tags {"add": ["t"]} => 204`) })
		tags.gets(`{"value":[]}`, `{"added":["t"],"removed":[]}`)
		stopped := make(chan error, 1)
		go func() { stopped <- w.server.Shutdown(t.Context()) }()
		tags.gets("Unavailable", "closed")
		require.NoError(t, <-stopped)
	})
}

func TestASiloThatIsCutOffSendsItsSocketsAwayOnce(t *testing.T) {
	simulate(t, three, func(t *testing.T, w *world) {
		u := w.at(0)
		s := u.socket("alice")
		w.Partition(0)
		defer w.Heal()

		s.does(`0 Unavailable not-run`)
		u.socket("alice").does(`nothing`)
	})
}

func TestABurstOfIncrementsWaitsForNoTimer(t *testing.T) {
	simulate(t, three, func(t *testing.T, w *world) {
		const writes = 20
		for i := range 6 { // Some of these have their replica at a follower of the ledger.
			s := w.at(i % 3).socket("alice")
			began := time.Now()
			s.send(`{"id":1000,"op":"watch","name":"likes","key":"%d"}`, i)

			for id := 1; id <= writes; id++ {
				s.send(`{"id":%d,"op":"write","name":"likes","key":"%d","body":{"increment":1},"once":"%[2]d.%[1]d"}`, id, i)
			}

			s.does(`{"id":1000,"update":{"value":0}}`)
			for id := 1; id <= writes; id++ {
				s.does(fmt.Sprintf(`{"id":1000,"update":{"value":%d},"ack":%[1]d}
					{"id":%[1]d,"result":null}`, id))
			}

			require.Less(t, time.Since(began), writes*10*time.Millisecond)
		}
	})
}

func TestAWriteThatIsStoppedBeforeItsTurnIsNotMade(t *testing.T) {
	simulate(t, three, func(t *testing.T, w *world) {
		for i := range 3 {
			w.Delay(i, (i+1)%3, 20*time.Millisecond)
		}

		w.at(0).socket("alice").does(`
			> {"id":1,"op":"write","name":"likes","key":"k","body":{"increment":1},"once":"a"}
			> {"id":2,"op":"write","name":"likes","key":"k","body":{"increment":10},"once":"b"}
			> {"id":2,"op":"stop"}
			{"id":1,"result":null}
			2 Unavailable not-run
			> {"id":3,"op":"read","name":"likes","key":"k"}
			{"id":3,"result":1}`)
	})
}

func TestAnIteratorThatHasEndedHoldsNoQuota(t *testing.T) {
	simulate(t, graintest.Config{QuotaOf: func(string) silo.Quota { return silo.Quota{Memory: 64 << 10} }}, func(t *testing.T, w *world) {
		u := w.at(0)
		for range 12 {
			require.Contains(t, u.ask(`POST /grains/web.Room/r/Count [100, 0]`).short, "event: end")
		}
	})
}
