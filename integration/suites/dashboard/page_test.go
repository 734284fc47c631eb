package dashboard

import (
	"context"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/samples/browser"
	"github.com/martinelli-go/martinelli/txn"
)

// markup is in keys, principals and errors, and must stay text.
const markup = "<u>ada</u>"

// tab has the dashboard open.
type tab struct {
	*testing.T
	ctx  context.Context
	page *browser.Page
}

func (t tab) waits(condition string) {
	t.Helper()
	if err := t.page.Wait(t.ctx, condition); err != nil {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		text, _ := t.page.Text(ctx, "body")
		require.NoError(t, err, text)
	}
}

func (t tab) shows(texts ...string) {
	t.Helper()
	for _, text := range texts {
		t.waits(fmt.Sprintf(`document.body.innerText.includes(%q)`, text))
	}
	t.waits(`!document.querySelector("u")`)
}

// presses clicks the last link or button that begins with a text. So it prefers that of a dialog.
func (t tab) presses(text string, thenShows ...string) {
	t.Helper()
	t.waits(fmt.Sprintf(`![...document.querySelectorAll("a, button")].findLast(e => e.textContent.startsWith(%q)).click()`, text))
	t.shows(thenShows...)
}

func (t tab) confirms(thenShows ...string) {
	t.Helper()
	require.NoError(t, t.page.Click(t.ctx, "dialog .primary"))
	t.waits(`!document.querySelector("dialog")`)
	t.shows(thenShows...)
}

func (t tab) shoots(name string) {
	if dir := os.Getenv("SCREENSHOTS"); dir != "" {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name+".png"), must(t.page.Screenshot(t.ctx)), 0o600))
	}
}

// SCREENSHOTS=DIR keeps pictures of the page.
func TestRequestsAndBackgroundWorkInChromium(t *testing.T) {
	ctx, cancel := context.WithTimeout(browser.Need(t), 2*time.Minute)
	defer cancel()
	r := start(t, 1, func(int, *silo.Config) {})
	server := httptest.NewServer(r.page)
	defer server.Close()
	p := tab{t, ctx, must(browser.New(t).Open(ctx, server.URL+"/live/#/requests"))}

	t.Log("the id in an error leads to its whole text")
	p.shows("There have been no requests yet.")
	api := apiOf(r.Silo)
	api("eve", "/grains/helpdesk.Customer/%3Cu%3Eada%3C%2Fu%3E/Rename", `{"name":""}`)
	api(markup, "/grains/helpdesk.Customer/%3Cu%3Eada%3C%2Fu%3E/Panic", `{}`)
	p.shows("No rule exists", "eve calling helpdesk.Customer/"+markup, "in the silo's log]")
	p.shoots("requests")
	p.presses("Pause", "Resume")
	require.NoError(t, p.page.Click(ctx, ".details a"))
	p.waits(`!document.body.innerText.includes("No rule exists")`)
	p.shows("the printer is on fire")

	t.Log("runs are retried, repaired, signalled, cancelled and abandoned")
	for id, account := range map[string]string{markup: "", "signalled": "DE1", "cancelled": "DE1", "abandoned": "DE1"} {
		require.NoError(t, Refund.At(r, id).Start(ctx, Payout{account}))
	}
	p.presses("Background work", "4 runs", "the account is missing")
	p.shoots("runs")
	p.presses(markup, "It waits for a repair")
	p.presses("Retry now")
	p.confirms()
	require.Eventually(t, func() bool { return must(Refund.At(r, markup).Status(ctx)).Paused }, time.Minute, 10*time.Millisecond)
	p.presses("Repair")
	require.NoError(t, p.page.Type(ctx, "dialog [name=account]", markup))
	require.NoError(t, p.page.Click(ctx, "dialog [type=checkbox]"))
	require.NoError(t, p.page.Click(ctx, "dialog [name=confirmed]"))
	p.confirms("completed")
	require.Equal(t, Payout{markup}, must(Refund.At(r, markup).Wait(ctx)))
	for _, c := range []struct {
		id, button string
		ends       txn.Phase
	}{{"signalled", "Send signal", txn.Completed}, {"cancelled", "Cancel", txn.Compensated}, {"abandoned", "Abandon", txn.Abandoned}} {
		p.presses("← Runs")
		p.presses(c.id, "It waits for a signal")
		p.presses(c.button)
		p.confirms("Ended", "pay done")
		require.Equal(t, c.ends, must(Refund.At(r, c.id).Status(ctx)).Phase)
	}
	p.shoots("run")
	p.presses("← Runs", "There are no unfinished runs.")
	p.presses("Finished", "4 runs")

	t.Log("a reminder on the second page is cancelled")
	for i := range 50 {
		require.NoError(t, SetCustomerRemind(ctx, GetCustomer(r, fmt.Sprint(i)), grains.In(time.Hour)))
	}
	require.NoError(t, SetCustomerRemind(ctx, GetCustomer(r, markup), grains.In(2*time.Hour)))
	p.presses("helpdesk.Customer.Remind", "Next page")
	p.shoots("reminders")
	p.presses("Next page", markup)
	p.presses("Cancel", "will not be called")
	p.confirms("None are pending.")
	require.Empty(t, must(grains.Reminders(ctx, GetCustomer(r, markup))))

	t.Log("one dead letter is dropped, and another is retried")
	r.post("call", call("nameless", "Mail", `{}`))
	p.presses("Dead letters", "the customer has no name")
	p.presses("Drop")
	p.confirms("There are no dead letters.")
	r.post("call", call(markup, "Mail", `{}`))
	p.shows(markup)
	p.shoots("letters")
	require.NoError(t, GetCustomer(r, markup).Rename(ctx, "Ada"))
	p.presses("Retry")
	p.confirms("There are no dead letters.")
	require.Empty(t, p.page.Errors())
}
