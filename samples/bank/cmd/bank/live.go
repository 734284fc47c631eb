package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"

	"github.com/martinelli-go/martinelli/actor"
)

// Each fault lasts long enough to be observed, and is followed by a period without faults.
const faultTime, faultFreeTime = 20 * time.Second, 15 * time.Second

// runLiveDemo runs a busy bank on several silos, and serves their dashboard.
func runLiveDemo(ctx context.Context, args []string, out io.Writer) error {
	flags := flag.NewFlagSet("live", flag.ContinueOnError)
	flags.SetOutput(io.Discard)
	silos := flags.Int("silos", 5, "")
	addr := flags.String("page", defaultDashboardAddr, "")
	calm := flags.Bool("calm", false, "")

	if flags.Parse(args) != nil || flags.NArg() > 0 {
		return errUsage
	}
	if *silos < 3 || *silos > 64 {
		return fmt.Errorf("--silos is %d: give a number from 3 to 64", *silos)
	}
	if !actor.Loopback(*addr) {
		return fmt.Errorf("--page is %q: give a loopback address, such as %s", *addr, defaultDashboardAddr)
	}

	l, err := net.Listen("tcp", *addr)
	if err != nil {
		return fmt.Errorf("%w\nChoose another port with --page", err)
	}
	defer l.Close()

	fmt.Fprintf(out, "starting %d silos in this process\n", *silos)
	b, err := startDemoCluster(ctx, *silos)
	if err != nil {
		return err
	}
	defer b.close()

	server := &http.Server{Handler: b.silo(0).Handler(), ReadHeaderTimeout: 10 * time.Second}
	defer server.Close()

	go func() { _ = server.Serve(l) }() // it ends with Close
	fmt.Fprintf(out, "open http://%s/live/ (Ctrl-C ends this)\n", l.Addr())
	if *calm {
		<-ctx.Done()
	} else if err := injectFaults(ctx, b, out); !errors.Is(err, context.Canceled) {
		return err
	}

	return nil
}

// injectFaults injects one fault after another, until ctx ends.
func injectFaults(ctx context.Context, b *demoCluster, out io.Writer) error {
	last := len(b.silos) - 1
	steps := []struct {
		description string
		do          func()
	}{
		{"messages from " + nameOf(1) + " to " + nameOf(2) + " are lost", func() { b.drop(1, 2) }},
		{nameOf(last) + " is killed", func() { b.kill(last) }},
		{nameOf(0) + ", which serves the dashboard, is cut off", func() { b.cutOff(0) }},
	}

	for i := 0; sleep(ctx, faultFreeTime); i++ {
		step := steps[i%len(steps)]
		fmt.Fprintln(out, time.Now().Format(time.TimeOnly), step.description)
		step.do()

		if !sleep(ctx, faultTime) {
			break
		}
		if err := b.repair(ctx); err != nil {
			return err
		}

		fmt.Fprintln(out, time.Now().Format(time.TimeOnly), "that is fixed")
	}

	return ctx.Err()
}

// sleep returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
