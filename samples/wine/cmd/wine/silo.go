package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/samples/wine"
	"github.com/martinelli-go/martinelli/samples/wine/checkout"
	"github.com/martinelli-go/martinelli/samples/wine/internal/payment"
)

// serving is what a silo prints when it serves.
const serving = "serving"

// runSilo is one silo, until ctx ends or, for a child, standard input does.
func runSilo(ctx context.Context, o siloOptions, stdin io.Reader, stdout, stderr io.Writer) error {
	c, err := loadCatalogue(dataDir(o.data), o.seed)
	if err != nil {
		return err
	}

	index, err := labels(c, o.seed)
	if err != nil {
		return err
	}

	ctx, stop := context.WithCancel(ctx)
	defer stop()

	if o.child {
		go func() {
			_, _ = io.Copy(io.Discard, stdin) // the end is what matters, not how it came
			stop()
		}()
	}

	config := silo.Config{
		Grains: wine.Shop(index), Listen: o.listen, Join: o.join, DataDir: o.dir,
		Logger: slog.New(slog.NewTextHandler(stderr, nil)),
	}

	if o.payments != "" {
		payments := &payment.Client{URL: strings.TrimSuffix(o.payments, "/"), HTTP: &http.Client{}}
		config.Grains = append(config.Grains, checkout.Grains(payments)...)
	}

	if o.web != "" {
		if err := admitCustomers(&config, o, c); err != nil {
			return err
		}
	}

	s, err := silo.Start(ctx, config)
	if taken := (*actor.PortInUse)(nil); errors.As(err, &taken) {
		return fmt.Errorf("--listen %s: %w (a silo uses that port and the next: give --listen another)", o.listen, err)
	}
	if err != nil {
		return err
	}

	if o.web != "" {
		var closeWeb func() error
		closeWeb, err = serveWeb(s, o)
		if err == nil {
			defer closeWeb()
		}
	}

	if err == nil {
		fmt.Fprintf(stdout, "%s on %s\n", serving, s.Addr())
		select {
		case <-ctx.Done():
		case err = <-s.Failed():
		}
	}

	bounded, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopWithin)
	defer cancel()

	return errors.Join(err, s.Stop(bounded))
}
