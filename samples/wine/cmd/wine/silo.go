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

// serving is the word that a silo prints when it is ready.
const serving = "serving"

// runSilo runs one silo until ctx ends or, with --child, until standard input ends.
func runSilo(ctx context.Context, o siloOptions, stdin io.Reader, stdout, stderr io.Writer) error {
	c, err := loadCatalogue(dataDir(o.data), o.seed)
	if err != nil {
		return err
	}

	index, err := indexLabels(c, o.seed)
	if err != nil {
		return err
	}

	ctx, stop := context.WithCancel(ctx)
	defer stop()

	if o.child {
		go func() {
			_, _ = io.Copy(io.Discard, stdin) // an error counts as the end of input too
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
		if err := authorizeCustomers(&config, o, c); err != nil {
			return err
		}
	}

	s, err := silo.Start(ctx, config)
	if inUse := (*actor.PortInUse)(nil); errors.As(err, &inUse) {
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

	stopCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
	defer cancel()

	return errors.Join(err, s.Stop(stopCtx))
}
