package dashboard

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"image"
	"image/png"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/files"
	"github.com/martinelli-go/martinelli/samples/browser"
)

// searches types a search of values, and waits for its end.
func (t tab) searches(text string, thenShows ...string) {
	t.Helper()

	require.NoError(t, t.page.Eval(t.ctx, `document.querySelector("[name=find]").value = ""`, nil))
	require.NoError(t, t.page.Type(t.ctx, "[name=find]", text))
	t.presses("Search values", thenShows...)
}

// SCREENSHOTS=DIR keeps pictures of the page.
func TestSupportFindsACustomerInChromium(t *testing.T) {
	ctx, cancel := context.WithTimeout(browser.Need(t), 3*time.Minute)
	defer cancel()

	r := start(t, 1, func(_ int, c *silo.Config) { c.Live.Keys = true })
	ids := make([]string, 10_000)
	for i := range ids {
		ids[i] = "user:" + strings.ToLower(rand.Text())
	}
	each(t, len(ids), func(i int) error {
		contact := Contact{Email: fmt.Sprintf("customer%d@example.com", i), Name: markup, Plan: Free, Referrer: ids[i/2]}
		return Contacts.At(r, ids[i]).Set(ctx, contact)
	})

	const her = 777
	id := ids[her]
	var photo bytes.Buffer
	require.NoError(t, png.Encode(&photo, image.NewGray(image.Rect(0, 0, 90, 60))))
	const drawing = `<svg xmlns="http://www.w3.org/2000/svg" width="7" height="7"><script>console.error("it has run")</script></svg>`
	must(Attachments.At(r, id+"/photo").Put(ctx, &photo, files.Options{Type: "image/png"}))
	must(Attachments.At(r, id+"/drawing").Put(ctx, strings.NewReader(drawing), files.Options{Type: "image/svg+xml"}))
	must(Attachments.At(r, id+"/disguised").Put(ctx, strings.NewReader(drawing), files.Options{Type: "image/png"}))
	must(GetCustomer(r, id).Credit(ctx, 4711))
	require.NoError(t, Tickets.At(r, id).Set(ctx, "1", Ticket{Title: "The printer is on fire"}))
	require.NoError(t, Refund.At(r, id).Start(ctx, Payout{}))
	require.NoError(t, GetSubscription(r, id).Charge(ctx, markup))

	server := httptest.NewServer(r.page)
	defer server.Close()
	p := tab{t, ctx, must(browser.New(t).Open(ctx, server.URL+"/live/#/data/contacts"))}

	t.Log("a search stops at its limit, and continues")
	p.shows("Search values")
	p.searches("example.com", "100 matches", "The limit is reached")
	p.presses("Continue", "200 matches")

	t.Log("her address leads to her id, and that to her records")
	began := time.Now()
	p.searches(fmt.Sprintf("Customer%d@Example.com", her), "1 match in 10,000 keys", "The search is complete", id, markup)
	t.Log("the search took", time.Since(began))
	p.shoots("search")
	p.presses(id, "helpdesk.Customer", "4711", "The printer is on fire", "saga:refund", id+"/photo", "customer777@")
	p.waits(`document.querySelectorAll(".preview").length == 2`)

	t.Log("only the real image has a preview")
	p.waits(`[...document.querySelectorAll(".preview")].every(e => e.firstChild ?? void e.scrollIntoView())`)
	p.shows("This is not a valid image.")
	p.waits(`[...document.images].map(i => i.naturalWidth).join() == "90"`)
	p.shoots("preview")
	p.waits(`(scrollTo(0, 0), true)`)
	p.shoots("key")

	t.Log("an id in a value is a link too")
	p.presses(ids[her/2], "customer388@")

	t.Log("a constant is picked, and other values can still be typed")
	require.NoError(t, p.page.Navigate(ctx, server.URL+"/live/?again#/data/contacts?prefix="+id))
	p.presses("Edit")
	choose := func(option string) {
		p.waits(fmt.Sprintf(`(s => { s.selectedIndex = [...s.options].findIndex(o => o.text.startsWith(%q));
			return s.dispatchEvent(new Event("change")) })(document.querySelector("dialog select"))`, option))
	}
	choose("Business")
	p.shoots("picker")
	p.confirms("business")
	p.presses("Edit")
	choose("Another value")
	require.NoError(t, p.page.Type(ctx, "dialog textarea[name=plan]", "+"))
	p.confirms("+")
	contact, _, err := Contacts.At(r, id).Value(ctx)
	require.NoError(t, err)
	require.Contains(t, []Plan{"business+", "+business"}, contact.Plan)

	t.Log("warnings link to the run, and to the failing call")
	p.presses("Overview", "runs are stuck", "Show the calls", "Open the run")
	p.shoots("warnings")
	p.presses("Open the run", "It waits for a repair", id)
	p.presses("Overview")
	p.presses("Show the calls", "the bank has declined "+markup, "failed")
	p.shoots("attempts")

	t.Log("the table of files has previews too")
	p.presses("Data")
	p.presses("files:attachments", "This is not a valid image.")
	p.waits(`[...document.images].map(i => i.naturalWidth).join() == "90"`)
	p.shoots("files")
	require.Empty(t, p.page.Errors())
}
