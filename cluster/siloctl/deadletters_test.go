package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
)

type mailer struct{ grains.Implements[any] }

func TestDeadLetters(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const secret = "the secret of this cluster"
		var fixed atomic.Bool
		send := &wire.Method[string, struct{}]{
			Number: 1, Name: "Send", Traits: wire.Traits{Durable: true},
			Limits: wire.Limits{Tries: 2}, Args: wire.StringCodec[string](), Result: wire.EmptyCodec,
			Do: func(context.Context, any, string) (none struct{}, err error) {
				if !fixed.Load() {
					err = errors.New("the relay is \x1b[31mdown" + strings.Repeat(", really", 20) + ". The end")
				}
				return none, err
			},
		}

		network := silo.NewNetwork()
		quiet := slog.New(slog.DiscardHandler)
		kind := func(name string) grains.Kind {
			return wire.NewKind(name, wire.KindOptions{}, func(*wire.Grain) *mailer { return new(mailer) }, send)
		}
		s, err := silo.Start(t.Context(), silo.Config{
			Grains:    []grains.Kind{kind("shop.Mailer"), kind("bank.Mailer")},
			Network:   network,
			Advertise: "a:1",
			Join:      "a:1",
			Secret:    secret,
			Logger:    quiet,
		})
		require.NoError(t, err)
		defer s.Stop(t.Context())

		env := map[string]string{silosEnvVar: "a:1", secretEnvVar: secret}
		letters := func(code int, args string) (stdout, stderr string) {
			t.Helper()

			var out, errs bytes.Buffer
			p := program{stdout: &out, stderr: &errs, getenv: func(name string) string { return env[name] },
				connectAsAdmin: func(ctx context.Context, c cluster.Config, secret string) (admin, error) {
					c.Listen = "operator:1"
					c.Network = network.Messages
					return cluster.Operate(ctx, c, secret)
				}}
			require.Equal(t, code, p.run(t.Context(), strings.Fields("dead-letters "+args)), out.String()+errs.String())
			require.NotContains(t, out.String()+errs.String(), "\x1b")

			return out.String(), errs.String()
		}

		printed := func(code int, args string) string {
			t.Helper()
			out, _ := letters(code, args)
			return out
		}

		said := func(code int, args string) string {
			t.Helper()
			_, errs := letters(code, args)
			return errs
		}

		require.Equal(t, "dead letters: 0 of 0 shown\n", printed(exitHealthy, ""))
		for _, key := range []string{"ada", "bob", "cy"} {
			require.NoError(t, wire.Post(t.Context(), wire.NewRef(s, "shop.Mailer", key), send, "hello\x1b\n"))
			time.Sleep(2 * time.Second)
		}

		all := printed(exitUnhealthy, "")
		t.Log("\n" + all)
		require.Regexp(t, `(?s)3 of 3 shown.*call .*shop.Mailer/ada .*Send .* 2 .*the relay is .*/bob .*/cy `, all)
		require.Contains(t, printed(exitUnhealthy, "--limit 1"), "1 of 3 shown")

		for _, filter := range []string{"--method shop.Mailer.Send", "--method Mailer.Send", "--method Send", "--kind shop.Mailer", "--kind Mailer"} {
			require.Contains(t, printed(exitUnhealthy, filter), "3 of 3 shown", filter)
		}

		for _, args := range []string{
			"--source tick",
			"--kind ailer",
			"--method end --json",
			"--method shop.Till.Send",
			"retry --all --method Sned",
			"drop --yes --all --grain-key eve",
		} {
			require.Contains(t, said(exitUnhealthy, args), "no dead letter matches, but there are others: 3 (calls of shop.Mailer.Send: 3)", args)
		}

		var page cluster.DeadLetterPage
		require.NoError(t, json.Unmarshal([]byte(printed(exitUnhealthy, "--grain-key bob --json")), &page))
		require.Len(t, page.Letters, 1)

		bob := page.Letters[0].ID
		require.Contains(t, printed(exitHealthy, "show "+bob), "really. The end")
		require.Contains(t, printed(exitHealthy, "show "+bob[:12]), `arguments (9 bytes): {1: "hello\x1b\n"}`)
		require.Contains(t, said(exitUnhealthy, "drop --yes "+bob[:3]), "is not an id")

		out, errs := letters(exitUnhealthy, "retry "+bob[:12]+" nope "+bob)
		require.Contains(t, out, "retries requested: 1.")
		require.Contains(t, errs, `"nope" is not an id`)

		time.Sleep(time.Second)
		require.NoError(t, json.Unmarshal([]byte(printed(exitHealthy, "show --json "+bob)), &page))
		require.Equal(t, 3, page.Letters[0].Tries)

		var order deadLetterResult
		require.NoError(t, json.Unmarshal([]byte(printed(exitUnhealthy, "retry --json nope "+bob[:12])), &order))
		require.Equal(t, []string{bob}, order.IDs)
		require.False(t, order.Done)
		require.Contains(t, printed(exitHealthy, "show --json "+bob), `"args": "`)

		delete(env, secretEnvVar)
		for _, args := range []string{"", "retry " + bob, "drop --yes " + bob} {
			require.Contains(t, said(exitUnhealthy, args), "only an administrator")
		}

		env[secretEnvVar] = secret
		for _, wrong := range []string{
			"drop " + bob, "retry", "retry --all " + bob, "show", "--all", "send", "--source mail",
			"--limit 0", "retry --grain-key ada " + bob, "drop --yes --all --grain-key=",
		} {
			said(exitUsage, wrong)
		}

		require.Contains(t, printed(exitHealthy, "drop --yes "+bob), "dropped: 1")
		require.Contains(t, said(exitUnhealthy, "show "+bob), "no such dead letter")
		require.Contains(t, printed(exitUnhealthy, "retry --json "+bob), `"done": false`)

		require.NoError(t, wire.Post(t.Context(), wire.NewRef(s, "bank.Mailer", "ada"), send, "hello"))
		time.Sleep(2 * time.Second)

		for _, filter := range []string{"--kind Mailer", "--method Mailer.Send"} {
			require.Contains(t, said(exitUnhealthy, "drop --yes --all "+filter), "several kinds have that name: bank.Mailer, shop.Mailer")
		}

		require.Contains(t, printed(exitHealthy, "drop --yes --all --method bank.Mailer.Send"), "dropped: 1")
		fixed.Store(true)
		require.Contains(t, printed(exitHealthy, "retry --all --kind shop.Mailer"), "retries requested: 2")

		time.Sleep(time.Second)
		require.Contains(t, printed(exitHealthy, "--kind Mailer"), "0 of 0 shown")
		require.Contains(t, printed(exitHealthy, "retry --all"), "retries requested: 0")
	})
}

// fixedLetters is a cluster whose letters have these ids.
type fixedLetters struct {
	deadLetterAdmin
	ids []string
}

func (f fixedLetters) DeadLetters(context.Context, cluster.DeadLetterQuery) (page cluster.DeadLetterPage, err error) {
	for _, id := range f.ids {
		page.Letters = append(page.Letters, cluster.DeadLetter{ID: id})
	}
	return page, nil
}

func TestAShortenedIDNamesOneLetter(t *testing.T) {
	t.Parallel()
	of := fixedLetters{ids: []string{"abcd01", "abcd02", "record-12", "record-20"}}
	ids, err := resolveIDs(t.Context(), of, []string{"abcd", "", "record-1", "record-20", "abcd02"})
	require.Equal(t, []string{"record-20", "abcd02"}, ids)
	require.ErrorContains(t, err, `2 ids begin with "abcd"`)
}

func TestArgumentsAreShownWithoutTheirTypes(t *testing.T) {
	t.Parallel()

	inner := wire.AppendInt(wire.AppendString(nil, 1, "Zoë"), 2, -42)
	for want, args := range map[string][]byte{
		`{}`: nil,
		`{1: {1: "Zoë", 2: -42 (unsigned 83)}, 3: 1.5}`: wire.AppendFloat64(wire.AppendBytes(nil, 1, inner), 3, 1.5),
		`{1: "hi"}`:                      wire.AppendString(nil, 1, "hi"), // it could be a message too
		`{1: "\x1b[2J\u009b\u202e\xff"}`: wire.AppendString(nil, 1, "\x1b[2J\u009b\u202e\xff"),
		`"\n\x05a"`:                      []byte("\n\x05a"),
	} {
		require.Equal(t, want, argumentsText(args))
	}

	for range 2000 {
		inner = wire.AppendBytes(nil, 1, inner)
	}

	text := argumentsText(inner)
	require.True(t, strings.HasPrefix(text, strings.Repeat("{1: ", maxArgumentsDepth)+`"`), text)
	require.Len(t, []rune(strings.TrimSuffix(text, " … (--json has all)")), maxArgumentsLength)
}
