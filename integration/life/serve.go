package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"time"

	"github.com/martinelli-go/martinelli/cluster/disk"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/stream/natsserver"
	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/life/internal/shop"
)

// This file is the program in its role as a silo; processes.launch starts it. The silo has all features switched on, and a
// disk that stalls or fills when the parent says so on stdin. Its HTTP routes let the parent connect devices, sign in and
// revoke.

// siloRole, as the first argument, makes this program a silo. The second has its settings.
const siloRole = "silo"

// secret is that of all clusters here, so it does not keep them apart. Silos with an Authorize require one.
const secret = "the secret of the silos of command life"

// settings are those of a silo's process.
type settings struct {
	Build                                      build
	Addr, Monitor, Web, Dir, Join, Zone, Files string
	Ledgers                                    int
}

// states is the Config.States of a build.
func (b build) states(outside state.Provider) state.Provider {
	all := map[string]state.Provider{"": state.Ledger, shop.AtProvider: outside}
	if b == second {
		all[shop.Moved] = state.Move(state.Ledger, outside)
	}
	return state.ByKind(all)
}

// serve runs a silo until its input ends, and returns an exit code. Each line of the input is a fault of its disk.
func serve(encoded string) int {
	var s settings
	err := json.Unmarshal([]byte(encoded), &s)
	if err == nil {
		err = s.serve()
	}

	if err != nil {
		fmt.Fprintln(os.Stderr, endedWith, err)
		return 1
	}

	return 0
}

// endedWith stands before the error with which a silo ends.
const endedWith = "the silo has ended:"

func (s settings) serve() error {
	filling := &fillingDisk{FS: disk.OS}
	stalling := disk.NewStalling(filling)
	disk.OS = stalling

	ctx, stop := context.WithCancel(context.Background())
	go func() {
		for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
			switch lines.Text() {
			case stalls:
				stalling.Stall(s.Dir, disk.Syncs)
			case fills:
				filling.full.Store(true)
			}
		}

		stop()
		time.Sleep(child.StopWithin)
		os.Exit(1) // a stalled disk must not keep the process after its parent has gone
	}()

	fmt.Println("starting")
	events := natsserver.New(natsserver.Config{})
	return silo.Serve(ctx, silo.Config{
		Grains: s.Build.grains(), Listen: s.Addr, Join: s.Join, DataDir: s.Dir, Ledgers: s.Ledgers, Zone: s.Zone, Labels: shop.Labels,
		Streams: events, States: s.Build.states(events.States()), Files: silo.FilesIn(s.Files), Secret: secret,
		Authorize: shop.Authorize, Rules: shop.Rules(), QuotaOf: quotaOf, Friends: &silo.Friends{}, BalanceEvery: time.Second,
		Accounts: silo.Accounts{Kinds: []string{followed, "scans"}},
		Region:   &silo.Region{Name: "home", Secrets: []string{secret}},
		Live:     silo.Live{Loopback: true, Values: true, Requests: true, Changes: true},
		Logger:   slog.New(slog.NewTextHandler(os.Stderr, nil)),
		Silence:  4 * time.Second, Lease: 5 * time.Second, // the machine may be busy
	}, silo.HTTP{Monitor: s.Monitor, Addr: s.Web, Routes: func(running *silo.Silo, paths *http.ServeMux) {
		paths.Handle("/edge", running.Edges(func(r *http.Request) (string, error) { return r.URL.Query().Get("principal"), nil }))
		paths.Handle("POST /sign-in", signInHandler(running))
		paths.Handle("/api/", http.StripPrefix("/api", api(running)))

		paths.HandleFunc("POST /revoke", func(w http.ResponseWriter, r *http.Request) {
			if err := running.Revoke(r.Context(), r.URL.Query().Get("principal")); err != nil {
				http.Error(w, err.Error(), http.StatusServiceUnavailable)
			}
		})
	}})
}
