package workflows

import (
	"errors"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/txn"
)

var errRefused = errors.New("refused")

func statusOf[T any](t *testing.T, run txn.Run[T]) txn.Status {
	t.Helper()
	status, err := run.Status(t.Context())
	require.NoError(t, err)
	return status
}

func TestASubscriptionEndsByCancelOrByThreeRefusals(t *testing.T) {
	t.Parallel()
	f := &fakeServices{answer: func(r request) (string, error) {
		if r.what == "charge" && r.about == "bob" && r.at.UTC().Month() > time.January {
			return "", txn.Final(errRefused)
		}
		return "", nil
	}}

	withCluster(t, f, func(t *testing.T, c *graintest.Cluster) {
		ada := Subscription.At(c, "ada")
		bob := Subscription.At(c, "bob")
		require.NoError(t, ada.Start(t.Context(), Plan{}))
		require.NoError(t, bob.Start(t.Context(), Plan{}))

		for silo := range 3 {
			crash(c, silo)
			c.Advance(33 * day)
		}

		require.Equal(t, 5, statusOf(t, ada).Round)
		require.NoError(t, ada.Cancel(t.Context()))
		c.Advance(40 * day)

		require.Equal(t, []string{"charge Jan 1", "charge Feb 1", "charge Mar 1", "charge Apr 1", "goodbye Apr 9"}, f.history("ada"))
		require.Equal(t, []string{"charge Jan 1", "charge Feb 1", "charge Feb 4", "charge Feb 7", "goodbye Feb 7"}, f.history("bob"))
	})
}

func TestASubscriptionIsChargedOnceInEachMonth(t *testing.T) {
	t.Parallel()
	since := time.Date(2027, time.December, 31, 9, 0, 0, 0, time.UTC)

	var days []string
	for paid := range 5 {
		days = append(days, nextCharge(&Plan{Since: since, Paid: paid}).Format("Jan 2"))
	}

	require.Equal(t, []string{"Dec 31", "Jan 31", "Feb 29", "Mar 31", "Apr 30"}, days)
	require.Equal(t, "Mar 3", nextCharge(&Plan{Since: since, Paid: 2, Declined: 1}).Format("Jan 2"))
}

func TestABatchCountsEachItemOnce(t *testing.T) {
	t.Parallel()
	f := &fakeServices{delay: time.Second, answer: func(r request) (string, error) {
		if r.what == "convert" && strings.HasSuffix(r.about, "7") {
			return "", errRefused
		}
		return "", nil
	}}

	withCluster(t, f, func(t *testing.T, c *graintest.Cluster) {
		run := Batch.At(c, "photos")
		require.NoError(t, run.Start(t.Context(), Job{Items: 100}))
		c.Advance(5 * time.Second)
		crash(c, 0)
		_, err := run.Wait(t.Context())
		require.NoError(t, err)

		require.Len(t, f.subjects("convert"), 100)
		require.Equal(t, []string{"90"}, f.subjects("report"))
		require.Equal(t, 8, f.mostAtOnce())
	})
}

func TestAnEmptyBatchIsReported(t *testing.T) {
	t.Parallel()
	f := &fakeServices{}
	withCluster(t, f, func(t *testing.T, c *graintest.Cluster) {
		run := Batch.At(c, "nothing")
		require.NoError(t, run.Start(t.Context(), Job{}))
		_, err := run.Wait(t.Context())
		require.NoError(t, err)
		require.Equal(t, []string{"0"}, f.subjects("report"))
	})
}

func TestCancellingABatchCancelsItsParts(t *testing.T) {
	t.Parallel()
	f := &fakeServices{delay: 20 * time.Second}
	withCluster(t, f, func(t *testing.T, c *graintest.Cluster) {
		run := Batch.At(c, "photos")
		require.NoError(t, run.Start(t.Context(), Job{Items: 100}))
		c.Advance(3 * time.Second)
		require.Equal(t, 8, statusOf(t, run).Children)
		require.NoError(t, run.Cancel(t.Context()))
		job, err := run.Wait(t.Context())

		require.ErrorIs(t, err, txn.ErrCancelled)
		require.Zero(t, job.Good)
		require.Len(t, f.effects(), 8)
	})
}

func TestAClaimIsPaidEscalatedOrExpires(t *testing.T) {
	t.Parallel()
	f := &fakeServices{}
	withCluster(t, f, func(t *testing.T, c *graintest.Cluster) {
		ctx := t.Context()
		for id, cents := range map[string]int{"taxi": 30_00, "hotel": 200_00, "flight": 900_00, "yacht": 5000_00} {
			require.NoError(t, Expense.At(c, id).Start(ctx, Claim{Cents: cents}))
		}

		c.Advance(day)
		require.NoError(t, ManagerVerdict.Send(ctx, Expense.At(c, "hotel"), "yes"))
		crash(c, 1)
		c.Advance(2 * day)
		require.ErrorIs(t, ManagerVerdict.Send(ctx, Expense.At(c, "flight"), "yes"), txn.ErrTooLate)
		require.NoError(t, DirectorVerdict.Send(ctx, Expense.At(c, "flight"), "no"))

		c.Advance(9 * day)

		require.Equal(t, []string{"pay Jan 1", "notify() Jan 1"}, f.history("taxi"))
		require.Equal(t, []string{"manager Jan 1", "pay Jan 2", "notify(yes) Jan 2"}, f.history("hotel"))
		require.Equal(t, []string{"manager Jan 1", "director Jan 3", "notify(no) Jan 4"}, f.history("flight"))
		require.Equal(t, []string{"manager Jan 1", "director Jan 3", "notify(expired) Jan 8"}, f.history("yacht"))
	})
}

// The mail service fails for the first ten seconds. Later two silos are down for twenty, while many letters are overdue.
func TestTheRateLimitHoldsForRetriesAndAfterAnOutage(t *testing.T) {
	t.Parallel()

	var recovers time.Time
	f := &fakeServices{answer: func(r request) (string, error) {
		if r.at.Before(recovers) {
			return "", errRefused
		}
		return "", nil
	}}

	withCluster(t, f, func(t *testing.T, c *graintest.Cluster) {
		const letters = 150
		recovers = time.Now().Add(10 * time.Second)

		for i := range letters {
			require.NoError(t, Send.At(c, strconv.Itoa(i)).Start(t.Context(), Letter{}))
		}

		c.Advance(15 * time.Second)
		c.Kill(0)
		c.Kill(1)
		<-time.After(20 * time.Second)
		c.Restart(0)
		c.Restart(1)
		c.Advance(10 * time.Minute)

		for i := range letters {
			require.Equal(t, txn.Completed, statusOf(t, Send.At(c, strconv.Itoa(i))).Phase)
		}

		require.Len(t, f.effects(), letters)
		require.LessOrEqual(t, f.mostPerSecond(), 6, "five, and one for the tolerance")
	})
}

func TestOneTenantsBacklogDelaysNoOther(t *testing.T) {
	t.Parallel()
	withCluster(t, &fakeServices{}, func(t *testing.T, c *graintest.Cluster) {
		for i := range 50 {
			require.NoError(t, Send.At(c, strconv.Itoa(i)).Start(t.Context(), Letter{Tenant: "busy"}))
		}
		quiet := Send.At(c, "quiet")
		require.NoError(t, quiet.Start(t.Context(), Letter{Tenant: "quiet"}))
		c.Advance(time.Second)

		require.Equal(t, txn.Completed, statusOf(t, quiet).Phase)
		require.Equal(t, "limit", statusOf(t, Send.At(c, "49")).WaitsFor())
	})
}

// model searches ten times, and then wants to delete until the user refuses. The result of a tool is its first letter.
func model(r request) (string, error) {
	switch {
	case r.what == "tool":
		return r.about[:1], nil
	case len(r.about) < 10:
		return "search", nil
	case strings.HasSuffix(r.about, "[refused]"):
		return "done", nil
	}

	return "delete", nil
}

func TestAnAgentNeedsPermissionInEachRound(t *testing.T) {
	t.Parallel()
	f := &fakeServices{delay: 200 * time.Millisecond, answer: model}
	withCluster(t, f, func(t *testing.T, c *graintest.Cluster) {
		ctx := t.Context()
		run := Agent.At(c, "chat")
		require.NoError(t, run.Start(ctx, Chat{}))
		c.Advance(2 * time.Second)
		crash(c, 2)
		c.Advance(time.Hour)
		require.Equal(t, []string{"11"}, f.subjects("user"))
		require.ErrorIs(t, Allowed.Send(ctx, run, true), txn.ErrRound)
		require.NoError(t, Allowed.InRound(11).Send(ctx, run, true))
		c.Advance(time.Hour)

		// The user clicks the old link again. That does not allow the second deletion.
		require.NoError(t, Allowed.InRound(11).Send(ctx, run, true))
		c.Advance(time.Hour)
		require.Equal(t, []string{"11", "12"}, f.subjects("user"))
		require.NoError(t, Allowed.InRound(12).Send(ctx, run, false))

		chat, err := run.Wait(ctx)
		require.NoError(t, err)
		require.Equal(t, "ssssssssssd[refused]", chat.Text)
		require.Len(t, f.subjects("model"), 13)
	})
}

func TestAnAgentStopsWhenItIsCancelledOrGetsNoAnswer(t *testing.T) {
	t.Parallel()
	f := &fakeServices{delay: 200 * time.Millisecond, answer: model}
	withCluster(t, f, func(t *testing.T, c *graintest.Cluster) {
		ctx := t.Context()
		cancelled := Agent.At(c, "cancelled")
		ignored := Agent.At(c, "ignored")
		require.NoError(t, cancelled.Start(ctx, Chat{}))
		require.NoError(t, ignored.Start(ctx, Chat{}))
		c.Advance(time.Second)
		require.NoError(t, cancelled.Cancel(ctx))

		_, err := cancelled.Wait(ctx)
		require.ErrorIs(t, err, txn.ErrCancelled)

		c.Advance(day + time.Hour)
		_, err = ignored.Wait(ctx)
		require.ErrorIs(t, err, txn.ErrTimeout)
		require.Len(t, f.subjects("user"), 1)
		require.NotContains(t, f.subjects("tool"), "delete")
	})
}

func TestARepairedShipmentIsChargedOnce(t *testing.T) {
	t.Parallel()
	f := &fakeServices{answer: func(r request) (string, error) {
		if r.about == "nowhere" {
			return "", txn.Final(errRefused)
		}
		return "", nil
	}}

	withCluster(t, f, func(t *testing.T, c *graintest.Cluster) {
		ctx := t.Context()
		run := Ship.At(c, "parcel")
		require.NoError(t, run.Start(ctx, Parcel{Customer: "ada", Address: "nowhere"}))
		c.Advance(time.Hour)
		crash(c, 0)
		require.Equal(t, "repair", statusOf(t, run).WaitsFor())

		require.NoError(t, CorrectAddress(ctx, c, "parcel", "Rome"))
		_, err := run.Wait(ctx)
		require.NoError(t, err)
		require.Equal(t, []string{"ada"}, f.subjects("charge"))
		require.Equal(t, []string{"nowhere", "Rome"}, f.subjects("label"))
		require.ErrorIs(t, CorrectAddress(ctx, c, "parcel", "Milan"), txn.ErrNotPaused)
	})
}
