// Command bank serves the accounts of package samples/bank, and is also the client of such a server.
//
//	bank serve [--data DIR]            a silo; without DIR it keeps nothing
//	bank deposit ACCOUNT AMOUNT
//	bank pay FROM TO AMOUNT
//	bank order NAME FROM TO AMOUNT SCHEDULE
//	bank statement ACCOUNT
//	bank live [--silos N] [--page ADDR] [--calm]
//
// SCHEDULE is a period such as 24h, or a cron expression such as "0 6 1 * *", or "never".
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/samples/bank"
)

const usage = `usage: bank serve [--data DIR]
       bank deposit ACCOUNT AMOUNT
       bank pay FROM TO AMOUNT
       bank order NAME FROM TO AMOUNT SCHEDULE
       bank statement ACCOUNT
       bank live [--silos N] [--page ADDR] [--calm]

AMOUNT is 12.50, for example. SCHEDULE is a period (24h), the fields of a cron table ("0 6 1 * *"), or never.
BANK_ADDR is where the silo serves (default ` + defaultAddr + `).
live runs a busy bank of its own on N silos (default 5), and serves their dashboard at ADDR (default ` + defaultDashboardAddr + `).
One fault after the other happens to them, unless you say --calm.
`

const defaultAddr, defaultDashboardAddr = "127.0.0.1:7410", "127.0.0.1:7480"

// errUsage is the error for arguments that match no command.
var errUsage = errors.New("no such command")

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	addr := os.Getenv("BANK_ADDR")
	if addr == "" {
		addr = defaultAddr
	}

	err := run(ctx, addr, os.Args[1:], os.Stdout)
	stop()

	switch {
	case errors.Is(err, errUsage):
		fmt.Fprint(os.Stderr, usage)
		os.Exit(2)
	case err != nil:
		fmt.Fprintln(os.Stderr, "bank:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, addr string, args []string, out io.Writer) error {
	if len(args) > 0 && args[0] == "serve" {
		dir := ""
		switch rest := args[1:]; {
		case len(rest) == 2 && rest[0] == "--data":
			dir = rest[1]
		case len(rest) != 0:
			return errUsage
		}

		return serve(ctx, addr, dir, out)
	}

	if len(args) > 0 && args[0] == "live" {
		return runLiveDemo(ctx, args[1:], out)
	}

	counts := map[string]int{"deposit": 3, "pay": 4, "order": 6, "statement": 2}
	if len(args) == 0 || counts[args[0]] != len(args) {
		return errUsage
	}

	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()

	c, err := cluster.Connect(ctx, cluster.Config{Silos: addr, Grains: bank.Shared()})
	if err != nil {
		return fmt.Errorf("%w\nStart the server with: bank serve", err)
	}
	defer c.Close()

	return runCommand(ctx, c, args, out)
}

func serve(ctx context.Context, addr, dir string, out io.Writer) error {
	c := silo.Config{Grains: bank.Grains(), Listen: addr, DataDir: dir, Secret: os.Getenv("BANK_SECRET")}
	if c.Secret != "" { // without one, every program on this machine can claim to be a silo
		c.Rules = bank.Rules()
	}

	s, err := silo.Start(ctx, c)
	if err != nil {
		return err
	}

	fmt.Fprintln(out, "the bank serves at", addr)
	<-ctx.Done()
	stopCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
	defer cancel()

	return s.Stop(stopCtx)
}

// runCommand runs one client command.
func runCommand(ctx context.Context, c grains.Caller, args []string, out io.Writer) error {
	switch args[0] {
	case "deposit":
		amount, err := parseCents(args[2])
		if err != nil {
			return err
		}
		return bank.GetAccount(c, args[1]).Deposit(ctx, amount)
	case "pay":
		amount, err := parseCents(args[3])
		if err != nil {
			return err
		}
		return bank.GetAccount(c, args[1]).Pay(ctx, args[2], amount)
	case "order":
		return setOrder(ctx, c, args[1], bank.Order{From: args[2], To: args[3]}, args[4], args[5])
	}

	s, err := bank.GetAccount(c, args[1]).Statement(ctx)
	if err != nil {
		return err
	}

	t := table.NewWriter()
	t.SetOutputMirror(out)
	t.SetStyle(table.StyleLight)
	t.AppendHeader(table.Row{"time", "with", "amount"})

	for _, e := range s.Last {
		t.AppendRow(table.Row{e.At.Local().Format(time.DateTime), e.With, formatCents(e.Amount)})
	}

	t.AppendFooter(table.Row{"", "balance", formatCents(s.Balance)})
	t.Render()
	return nil
}

func setOrder(ctx context.Context, c grains.Caller, name string, o bank.Order, amount, when string) (err error) {
	o.Amount, err = parseCents(amount)
	if err != nil {
		return err
	}

	standingOrder := bank.GetStandingOrder(c, name)
	if when == "never" {
		return bank.ClearStandingOrderPay(ctx, standingOrder)
	}

	schedule := grains.Cron(when)
	if period, err := time.ParseDuration(when); err == nil {
		schedule = grains.Each(period)
	}

	if err := standingOrder.Set(ctx, o); err != nil {
		return err
	}

	return bank.SetStandingOrderPay(ctx, standingOrder, schedule)
}

// parseCents parses an amount: 12, 12.5, 12.50 or 12,50.
func parseCents(s string) (bank.Cents, error) {
	whole, part, _ := strings.Cut(strings.Replace(strings.TrimSpace(s), ",", ".", 1), ".")
	if len(part) <= 2 {
		if n, err := strconv.ParseUint(whole+part+"00"[:2-len(part)], 10, 62); err == nil && whole != "" {
			return bank.Cents(n), nil
		}
	}

	return 0, fmt.Errorf("%q is not an amount: write 12 or 12.50", s)
}

func formatCents(c bank.Cents) string {
	sign := ""
	if c < 0 {
		sign = "-"
		c = -c
	}

	return fmt.Sprintf("%s%d.%02d", sign, c/100, c%100)
}
