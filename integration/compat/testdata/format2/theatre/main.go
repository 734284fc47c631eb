package theatre

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
)

const usage = `usage: theatre store DIR              write one silo's directory, with snapshots of both logs
       theatre check DIR              read it whole, write on, and read it again
       theatre silo ADDR JOIN DIR     be a silo until stdin ends
       theatre found SILOS            give those whom loads pay from what they have
       theatre load SILOS NAME        call until stdin ends; each line there is answered by the number of calls
       theatre audit SILOS            look at what loads have left
`

// Main is the command, by its arguments. It returns the exit code.
func Main(args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	roles := map[string]struct {
		args int
		run  func(ctx context.Context, args []string, stdin io.Reader, stdout io.Writer) error
	}{"store": {1, store}, "check": {1, check}, "silo": {3, serve}, "found": {1, found}, "load": {2, load}, "audit": {1, audited}}
	if len(args) == 0 || len(args)-1 != roles[args[0]].args || roles[args[0]].run == nil {
		fmt.Fprint(stderr, usage)
		return 2
	}
	slog.SetDefault(slog.New(slog.NewTextHandler(stderr, &slog.HandlerOptions{Level: slog.LevelWarn})))
	if err := roles[args[0]].run(context.Background(), args[1:], stdin, stdout); err != nil {
		fmt.Fprintln(stderr, "theatre:", err)
		return 1
	}
	return 0
}

func store(ctx context.Context, args []string, _ io.Reader, stdout io.Writer) (err error) {
	// Short leases fill the views' log soon enough for a snapshot.
	return with(ctx, silo.Config{DataDir: args[0], Lease: 80 * time.Millisecond}, func(s *silo.Silo) error {
		if err := Write(ctx, s); err != nil {
			return err
		}
		var snapshots [2]bool
		for n := int64(0); snapshots != [2]bool{true, true}; n++ {
			if err := GetPurse(s, "busy").Limit(ctx, "n", n); errors.Is(err, grains.ErrNotExecuted) {
				continue // the short lease has run out for a moment
			} else if err != nil {
				return err
			}
			for i, of := range []string{"log", "views"} {
				found, err := filepath.Glob(filepath.Join(args[0], of, "snapshots", "*[0-9]", "meta.json"))
				if err != nil {
					return err
				}
				snapshots[i] = len(found) > 0
			}
			if snapshots[0] {
				time.Sleep(50 * time.Millisecond)
			}
		}
		fmt.Fprintln(stdout, "stored")
		return GetPurse(s, guest(0)).Limit(ctx, "after the snapshot", 1)
	})
}

func check(ctx context.Context, args []string, _ io.Reader, stdout io.Writer) error {
	for range 2 {
		if err := with(ctx, silo.Config{DataDir: args[0]}, func(s *silo.Silo) error { return errors.Join(Read(ctx, s), Touch(ctx, s), Read(ctx, s)) }); err != nil {
			return err
		}
	}
	_, err := fmt.Fprintln(stdout, "whole")
	return err
}

func with(ctx context.Context, c silo.Config, do func(*silo.Silo) error) (err error) {
	c.Grains = Grains()
	s, err := silo.Start(ctx, c)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Stop(ctx)) }()
	return do(s)
}

func serve(ctx context.Context, args []string, stdin io.Reader, stdout io.Writer) error {
	s, err := silo.Start(ctx, silo.Config{Grains: Grains(), Listen: args[0], Join: args[1], DataDir: args[2]})
	if err != nil {
		return err
	}
	fmt.Fprintln(stdout, "serving")
	ended := make(chan error, 1)
	go func() {
		_, err := io.Copy(io.Discard, stdin)
		ended <- err
	}()
	select {
	case err = <-ended:
	case err = <-s.Failed():
	}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	return errors.Join(err, s.Stop(ctx))
}

// connected does something as a client, and says when it is done.
func connected(ctx context.Context, silos, done string, stdout io.Writer, do func(context.Context, *cluster.Client) error) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	c, err := cluster.Connect(ctx, cluster.Config{Silos: silos, Grains: Shared()})
	if err != nil {
		return err
	}
	defer c.Close()
	if err := do(ctx, c); err != nil {
		return err
	}
	_, err = fmt.Fprintln(stdout, done)
	return err
}

func found(ctx context.Context, args []string, _ io.Reader, stdout io.Writer) error {
	return connected(ctx, args[0], "founded", stdout, func(ctx context.Context, c *cluster.Client) error { return Found(ctx, c) })
}

func audited(ctx context.Context, args []string, _ io.Reader, stdout io.Writer) error {
	return connected(ctx, args[0], "right", stdout, func(ctx context.Context, c *cluster.Client) error { return Audit(ctx, c) })
}

func load(ctx context.Context, args []string, stdin io.Reader, stdout io.Writer) error {
	c, err := cluster.Connect(ctx, cluster.Config{Silos: args[0], Grains: Shared()})
	if err != nil {
		return err
	}
	defer c.Close()
	l := NewLoad(c, args[1])
	fmt.Fprintln(stdout, "calling")
	for lines := bufio.NewScanner(stdin); lines.Scan(); {
		fmt.Fprintln(stdout, l.Calls.Load())
	}
	return errors.Join(l.Stop()...)
}
