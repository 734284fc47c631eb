package main

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/actor/porttest"
	"github.com/martinelli-go/martinelli/integration/bench/internal/delay"
	"github.com/martinelli-go/martinelli/integration/internal/child"
)

// openRegions starts the silos of regionOf behind relays. The store lasts until the run ends. Added returns the round trip that the relays have made.
func (z *zones) openRegions(ctx context.Context, trip time.Duration) (s *store, added func() time.Duration, err error) {
	regions := delay.NewRegions(trip)
	regions.Place(os.Getpid(), homeRegion)

	s, err = openStoreOf(ctx, z.Results, len(regionOf), func(ctx context.Context, addr, join, dir string) (*child.Process, error) {
		region := regionOf[slices.Index(strings.Split(join, ","), addr)]
		advertised := int(netip.MustParseAddrPort(addr).Port())
		port, _, err := porttest.Reserve(2)
		if err != nil {
			return nil, err
		}
		if err := errors.Join(regions.Relay(advertised, port, region), regions.Relay(advertised+1, port+1, region)); err != nil {
			return nil, err
		}

		silo, err := child.Start(child.Options{}, child.Serve, roleZoned, fmt.Sprintf("127.0.0.1:%d %s", port, addr), join, dir, region)
		if err != nil {
			return nil, err
		}

		regions.Place(silo.Pid(), region)
		silo.Ready, err = silo.Ask(ctx, "start", child.StartWithin)
		if err != nil {
			silo.Kill()
			return nil, err
		}

		return silo, nil
	})
	if err != nil {
		regions.Close()
		return nil, nil, err
	}

	z.Cleanup(func() {
		s.discard()
		regions.Close()
	})

	return s, regions.RoundTrip, nil
}
