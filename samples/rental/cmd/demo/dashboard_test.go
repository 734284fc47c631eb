package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/samples/browser"
)

// Sam supports the application with the dashboard, while Ada uses it.
func TestDashboardInChromium(t *testing.T) {
	d := newDemo(t)
	t.Setenv("LIVE_CHANGES", "true")
	t.Setenv("LIVE_REQUESTS", "true")
	start(t, d)
	dashboard := "http://" + os.Getenv("MONITOR") + "/live/"

	ada := signIn(t, "Ada", "http://"+d.site)
	ada.types("[name=org]", "Acme Tools\n")
	ada.sees("There is no equipment yet")
	ada.waits(`location.hash.startsWith("#org=")`)
	var org string
	ada.does(func(ctx context.Context) error {
		return ada.page.Eval(ctx, `location.hash.slice("#org=".length)`, &org)
	})
	put(t, dashboard, object{"kind": "items", "key": org, "is": "variable", "tag": "none", "value": manyItems(10_000)})
	ada.types("[type=search]", "7341")
	ada.waits(`document.querySelectorAll("#equipment li").length == 1`)
	ada.sees("Deposit: €50.00")

	sam := &person{t: t, name: "Sam"}
	b := browser.New(t)
	sam.does(func(ctx context.Context) (err error) {
		sam.page, err = b.Open(ctx, dashboard)
		return err
	})

	t.Log("Sam finds an item among 10,000 and edits it, and Ada sees the change")
	sam.follows("Data")
	sam.follows("items")
	sam.follows(org)
	sam.sees("10,000 rows")
	sam.types("[type=search][aria-label=Search]", "7341")
	sam.waits(`document.querySelectorAll("tbody tr").length == 1`)
	sam.follows("Edit")
	sam.replaces("dialog [name=deposit]", fmt.Sprint(failingCents, "\n"))
	ada.sees("Deposit: €66.00")
	sam.shoots("dashboard-data")

	t.Log("the provider cannot charge that amount, so Sam repairs the paused run")
	ada.books()
	ada.sees("held")
	sam.follows("Background work")
	sam.follows("deposit")
	sam.follows("Stuck")
	sam.sees("paused")
	sam.shoots("dashboard-runs")
	sam.types("tbody a", "\n")
	sam.waits(`/charge failed.*503 Service Unavailable/.test(document.querySelector("[aria-current=step]").textContent)`)
	sam.shoots("dashboard-run")
	sam.follows("Repair")
	sam.shoots("dashboard-repair")
	sam.replaces("dialog [name=cents]", "6000\n")
	ada.sees("confirmed")
	sam.sees(`"cents": 6000`)
	sam.waits(`document.querySelector("[aria-current=step] b").textContent == "remind"`)

	t.Log("Ada is no admin any more and tries to become one, and Sam finds the rule that refuses it")
	var principal string
	sam.does(func(ctx context.Context) error {
		return sam.page.Eval(ctx, `JSON.parse(document.querySelector("#run pre").textContent).by`, &principal)
	})
	sam.follows("Data")
	sam.follows("members")
	sam.follows(org)
	sam.follows("Edit")
	sam.waits(`(s => (s.selectedIndex = [...s.options].findIndex(o => o.text == "Staff (staff)"),
		s.dispatchEvent(new Event("change"))))(document.querySelector("dialog select"))`)
	sam.follows("Save")
	ada.waits(`(s => s.disabled && (s.value = "admin", s.dispatchEvent(new Event("change", {bubbles: true}))))(document.querySelector("#team select"))`)
	sam.follows("Requests")
	sam.clicks("[name=failed]")
	sam.types("[type=search]", "SetRole")
	sam.waits(`document.querySelectorAll("tbody tr:not(.details)").length == 1`)
	sam.sees(principal)
	sam.sees(fmt.Sprintf("Refused by rules.Call at org/rules.go:%d.", lineOf(t, "../../org/rules.go", "Org.SetRole")))
	sam.shoots("dashboard-requests")

	sam.follows("Overview")
	sam.waits(`document.querySelector("#plots canvas") && document.querySelector('#views a[href="#/data/damage"]') && !document.querySelector("#graph")`)
	sam.shoots("dashboard-overview")
	require.Empty(t, sam.page.Errors())
}

type object = map[string]any

// manyItems returns the entries of a map of items. Each has its number in its name.
func manyItems(n int) (all []object) {
	tools := []string{"Cordless drill", "Ladder", "Generator", "Tile cutter", "Pressure washer", "Floor sander", "Chainsaw"}
	for i := range n {
		all = append(all, object{"key": fmt.Sprintf("item-%05d", i), "value": object{"name": fmt.Sprint(tools[i%len(tools)], " ", i), "deposit": 5000}})
	}
	return all
}

// put stores a record that does not exist yet.
func put(t *testing.T, dashboard string, record object) {
	body, err := json.Marshal(record)
	require.NoError(t, err)
	response, err := http.Post(dashboard+"api/put", "application/json", bytes.NewReader(body))
	require.NoError(t, err)
	defer response.Body.Close()

	answer, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	require.Equal(t, http.StatusOK, response.StatusCode, string(answer))
}

// lineOf returns the number of the first line of a file that has a text.
func lineOf(t *testing.T, file, text string) int {
	source, err := os.ReadFile(file)
	require.NoError(t, err)
	before, _, found := strings.Cut(string(source), text)
	require.True(t, found)
	return 1 + strings.Count(before, "\n")
}

// follows presses Enter on the link or the button with a text.
func (p *person) follows(text string) {
	p.t.Helper()
	p.waits(fmt.Sprintf(`(e => (e.focus(), document.activeElement == e))([...document.querySelectorAll("a, button")].find(e => e.textContent == %q))`, text))
	p.types(":focus", "\n")
}

// replaces types over the text of an input.
func (p *person) replaces(selector, text string) {
	p.t.Helper()
	p.waits(fmt.Sprintf("(document.querySelector(%q).select(), true)", selector))
	p.types(selector, text)
}
