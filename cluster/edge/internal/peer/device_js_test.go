package peer

import (
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"math"
	"syscall/js"
	"testing"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/cluster/internal/grant/signing"
	"github.com/martinelli-go/martinelli/cluster/session"
)

var token = flag.String("token", "", "who TestRoleDevice is")

func TestConfig(t *testing.T) {
	serve := func(context.Context, session.Conn) {}
	for _, c := range []Config{
		{Listen: "127.0.0.1:0", Serve: serve}, {Addrs: []string{"127.0.0.1:1"}, Serve: serve}, {ICEServers: []ICEServer{{}}},
		{WebRTC: true, ICEServers: []ICEServer{{URLs: []string{"no scheme"}}}, Serve: serve},
	} {
		if _, err := Start(c); !errors.As(err, new(*ConfigError)) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

// TestRoleDevice is a node for TestInBrowsers, which commands and watches it by the global object "device".
func TestRoleDevice(t *testing.T) {
	if *token == "" {
		t.Skip("another test runs this")
	}

	device := js.ValueOf(map[string]any{"links": 0, "made": 0, "read": 0, "written": 0, "days": 0})
	add := func(name string, n int) { device.Set(name, device.Get(name).Int()+n) }

	command := func(name string, do func(arg js.Value)) {
		device.Set(name, js.FuncOf(func(_ js.Value, args []js.Value) any {
			go do(append(args, js.Null())[0])
			return nil
		}))
	}

	check := func(err error) bool {
		if err != nil {
			js.Global().Get("console").Call("error", err.Error())
		}
		return err == nil
	}

	// A frame says which it is, and has one of several sizes.
	frame := func(n int) []byte {
		return binary.BigEndian.AppendUint32(make([]byte, []int{0, 1000, session.MaxFrame - 4}[n%3]), uint32(n))
	}
	var latest session.Conn
	var sent int
	var credentials *grant.Credentials
	config := Config{
		WebRTC:      true,
		Credentials: func() *grant.Credentials { return credentials },
		Now:         func() time.Time { return time.Now().AddDate(0, 0, device.Get("days").Int()) },
		Save:        func(ticket []byte) { device.Set("ticket", len(ticket) > 0) },
		Failed:      func(err error) { fmt.Println(err) },
		Serve: func(ctx context.Context, c session.Conn) {
			latest = c
			sent = 0
			add("made", 1)
			add("links", 1)
			defer add("links", -1)

			for n := 0; ; n++ {
				for device.Get("paused").Truthy() && backoff.Sleep(ctx, time.Millisecond) {
				}

				b, err := c.Read(ctx)
				if err != nil {
					return
				}

				if string(b) != string(frame(n)) {
					check(fmt.Errorf("frame %d is another", n))
				}

				add("read", 1)
			}
		},
	}

	config.ServeFriend = func(ctx context.Context, c session.Conn, _ grant.Certificate) { config.Serve(ctx, c) }
	p, err := Start(config)
	if err != nil {
		t.Fatal(err)
	}

	command("certify", func(cluster js.Value) {
		credentials = signing.Credentials(signing.NewAuthority(nil, cluster.String()), *token, math.MaxInt64)
	})

	pair := func(m Meeting, err error) {
		friend := ""
		if err == nil {
			device.Set("text", m.Text)
			command("end", func(js.Value) { m.End() })
			friend, err = m.Wait(t.Context())
		}

		device.Set("met", fmt.Sprintf("%q %v", friend, err))
	}

	command("invite", func(js.Value) { pair(p.Invite(t.Context())) })
	command("accept", func(text js.Value) { pair(p.Accept(t.Context(), text.String())) })

	command("connect", func(url js.Value) {
		c, err := session.Dial(t.Context(), url.String())
		if err == nil {
			_, err = session.Greet(t.Context(), c, session.Hello{Token: *token})
		}

		if check(err) {
			s := session.New(c, session.Config{})
			defer p.Attach(s)()

			s.Start()
			device.Set("online", true)
			<-s.Context().Done()
			device.Set("online", false)
		}
	})

	command("write", func(count js.Value) {
		for i := 0; i < count.Int() && check(latest.Write(t.Context(), frame(sent))); i++ {
			sent++
			add("written", 1)
		}
	})

	command("hangUp", func(js.Value) { check(latest.Close()) })
	command("forget", func(js.Value) { p.Forget() })
	js.Global().Set("device", device)
	backoff.Sleep(t.Context(), time.Hour)
}
