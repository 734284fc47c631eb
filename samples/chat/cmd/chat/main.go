// Command chat serves the rooms of package samples/chat, and a page for them.
//
//	chat serve [--silo ADDR] [--join SILOS] [--data DIR] [--http ADDR]   a silo, and the page unless ADDR is ""
//	chat serve --react DIR ...                                           the same with the React page, which is built in DIR
//	chat web [--silos SILOS] [--http ADDR]                               the page alone, for silos that run elsewhere
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/stream/natsserver"
	"github.com/martinelli-go/martinelli/samples/chat"
)

const usage = `usage: chat serve [--silo ADDR] [--join SILOS] [--data DIR] [--http ADDR] [--react DIR]
       chat web [--silos SILOS] [--http ADDR]

Run "chat serve --help" or "chat web --help" for what the flags mean.
`

// errUsage means that the arguments name no known command.
var errUsage = errors.New("no such command")

const stopTimeout = 10 * time.Second

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Args[1:], os.Stdout)
	stop()

	switch {
	case errors.Is(err, flag.ErrHelp):
	case errors.Is(err, errUsage):
		fmt.Fprint(os.Stderr, usage)
		os.Exit(2)
	case err != nil:
		fmt.Fprintln(os.Stderr, "chat:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string, out io.Writer) error {
	if len(args) == 0 {
		return errUsage
	}

	flags := flag.NewFlagSet("chat "+args[0], flag.ContinueOnError)
	addr := flags.String("http", "127.0.0.1:8080", "the `address` of the page; \"\" for none")
	const ownSilo = "127.0.0.1:7420"
	switch args[0] {
	case "serve":
		c := silo.Config{Grains: chat.Grains(), Streams: natsserver.New(natsserver.Config{}), Secret: os.Getenv("CHAT_SECRET")}
		if c.Secret != "" { // without a secret, every program on this machine can claim to be a silo
			c.Rules = chat.Rules()
		}

		flags.StringVar(&c.Listen, "silo", ownSilo, "the `address` of the silo, which also uses the next two ports")
		flags.StringVar(&c.Join, "join", "", "the `addresses` of all silos of the cluster, with a comma between them")
		flags.StringVar(&c.DataDir, "data", "", "the `directory` that keeps everything; without one nothing survives")
		react := flags.String("react", "", "the `directory` of the React page, to serve in place of the plain one")

		if err := parse(flags, args[1:]); err != nil {
			return err
		}
		if *react != "" && c.Secret == "" {
			return errors.New("the React page talks to the silo itself, so it needs the rules. Set CHAT_SECRET")
		}

		return serve(ctx, c, *addr, *react, out)
	case "web":
		silos := flags.String("silos", ownSilo, "the `addresses` of silos, with a comma between them")
		if err := parse(flags, args[1:]); err != nil {
			return err
		}

		c, err := cluster.Connect(ctx, cluster.Config{Silos: *silos, Grains: chat.Shared()})
		if err != nil {
			return fmt.Errorf("%w\nStart a silo with: chat serve", err)
		}

		return errors.Join(servePage(ctx, *addr, newSite(c), out), c.Close())
	}

	return errUsage
}

func parse(flags *flag.FlagSet, args []string) error {
	if err := flags.Parse(args); err != nil {
		return err
	}
	if flags.NArg() > 0 {
		return fmt.Errorf("%q is not a flag. Run %s --help", flags.Arg(0), flags.Name())
	}

	return nil
}

// serve runs a silo, and its page.
func serve(ctx context.Context, c silo.Config, addr, react string, out io.Writer) error {
	s, err := silo.Start(ctx, c)
	if err != nil {
		return err
	}

	fmt.Fprintln(out, "the silo serves at", c.Listen)
	switch {
	case addr == "":
		<-ctx.Done()
	case react != "":
		err = servePage(ctx, addr, newReactSite(s, react), out)
	default:
		err = servePage(ctx, addr, newSite(s), out)
	}

	stopCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
	defer cancel()

	return errors.Join(err, s.Stop(stopCtx))
}

// servePage serves a page until ctx ends.
func servePage(ctx context.Context, addr string, page http.Handler, out io.Writer) error {
	l, err := net.Listen("tcp", cmp.Or(addr, "127.0.0.1:0"))
	if err != nil {
		return err
	}

	server := &http.Server{
		Handler: page, ReadHeaderTimeout: 10 * time.Second,
		BaseContext: func(net.Listener) context.Context { return ctx }, // cancelling ctx closes the pages' connections
	}

	serveErr := make(chan error, 1) // buffered for the single result of Serve
	go func() { serveErr <- server.Serve(l) }()
	fmt.Fprintf(out, "open http://%s\n", l.Addr())

	select {
	case err := <-serveErr:
		return err
	case <-ctx.Done():
	}

	stopCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
	defer cancel()

	return server.Shutdown(stopCtx)
}
