package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/samples/board"
	"github.com/martinelli-go/martinelli/samples/browser"
)

func column(title string) string { return fmt.Sprintf(".column[aria-label=%q]", title) }
func card(title string) string   { return fmt.Sprintf(".card[title=%q]", title) }

// Ada uses the mouse, and Bob the keyboard. Each has a profile and a silo. Bob goes offline, reloads, and comes back.
func TestBoardInChromium(t *testing.T) {
	ctx := browser.Need(t)
	const built = "../../web/dist"
	require.DirExists(t, built, "run make board-page")
	var own ownSilo
	c := graintest.StartWith(t, graintest.Config{Silos: 3, Grains: board.Grains(playMoney{}, &own), Rules: board.Rules()})
	own.Store(c.Silo(0))
	ada, bob := signIn(ctx, t, newSite(c.Silo(0), built), "ada"), signIn(ctx, t, newSite(c.Silo(1), built), "bob")
	bothSee := func(selector, texts string) {
		t.Helper()
		ada.sees(selector, texts)
		bob.sees(selector, texts)
	}
	const wine, tent, band, posters = "Order the wine", "Rent a tent", "Book a band", "Print posters"
	ideas, next, doing := column("Ideas"), column("Up next"), column("In progress")

	t.Log("a board, its members and its plan")
	ada.types("[name=board]", "Wine fair\n")
	ada.clicks("#members")
	ada.types("[name=member]", "bob\n")
	ada.sees(".members strong", "ada|bob")
	ada.types("[name=token]", "1\n")
	ada.awaits(`document.querySelector("dialog [role=alert]").textContent.includes("declined")`)
	ada.awaits(`(document.querySelector("[name=token]").select(), true)`)
	ada.types("[name=token]", "4242\n")
	ada.sees("#plan", "Team plan")
	ada.shoots("board-members")
	ada.clicks("dialog .close")
	bob.types("nav[aria-label=Boards] a", "\n")
	ada.finds(".visitors [title=bob]")

	t.Log("cards move")
	ada.types(ideas+" [name=card]", wine+"\n"+tent+"\n"+band+"\n")
	bothSee(ideas+" .title", wine+"|"+tent+"|"+band)
	ada.drags(card(wine), doing)
	bothSee(doing+" .title", wine)
	bob.types(card(tent), "")
	bob.presses(plain, "ArrowDown")
	bob.presses(shift, "ArrowUp")
	bothSee(ideas+" .title", band+"|"+tent)
	bob.presses(shift, "ArrowRight")
	bothSee(next+" .title", band)
	bob.finds(card(band) + ":focus")

	t.Log("both edit one card")
	ada.clicks(card(wine))
	bob.types(card(wine), "\n")
	ada.types(".cm-content", "Barolo")
	bothSee(".cm-line", "Barolo")
	bob.types("[name=comment]", "I will bring the <b>big</b> glasses.\n")
	bothSee(".comments p", "I will bring the <b>big</b> glasses.")
	bob.types(".cm-content", "")
	bob.presses(plain, "End")
	bob.types(".cm-content", " and Riesling")
	bothSee(".cm-line", "Barolo and Riesling")
	ada.finds(".cm-peerCaret[data-label=bob]")
	ada.types("[name=assignee]", "b")
	ada.clicks("#due-now")
	bob.sees(".inbox strong", wine)
	ada.shoots("board-card")

	t.Log("Bob is offline")
	bob.sees("#sync", "All saved")
	bob.finds("#held")
	bob.awaits(`navigator.serviceWorker.controller != null`)
	bob.cut(true)
	bob.finds("#sync.offline")
	bob.types(".cm-content", ", well chilled")
	bob.closesDialog()
	bob.types(card(tent), "")
	bob.presses(shift, "ArrowRight")
	bob.types(ideas+" [name=card]", posters+"\n")
	bob.types(card(posters), "\n")
	bob.types(".cm-content", "Forty\nin colour") // a key that no silo knows yet
	bob.sees(".cm-line", "Forty|in colour")
	bob.closesDialog()
	bob.awaits(`/^Offline, \d+ changes wait$/.test(document.querySelector("#sync").textContent)`)
	require.NoError(t, bob.page.Reload(ctx))
	bob.sees(ideas+" .title", posters)
	bob.sees(next+" .title", tent+"|"+band)
	bob.shoots("board-offline")
	bob.types("#mine", "\n")
	bob.sees(".tasks strong", wine)
	bob.shoots("board-mine")
	bob.types(".tasks a", "\n")
	bob.sees(".cm-line", "Barolo and Riesling, well chilled")

	ada.clicks(".cm-content")
	ada.presses(plain, "Home")
	ada.types(".cm-content", "Six cases of ")
	ada.clicks("dialog .close")
	ada.drags(card(tent), card(band))
	ada.sees(next+" .title", tent+"|"+band)
	ada.clicks(card(wine))

	t.Log("Bob is back")
	bob.cut(false)
	bothSee(".cm-line", "Six cases of Barolo and Riesling, well chilled")
	bothSee(".card .title", posters+"|"+tent+"|"+band+"|"+wine)
	bothSee("#sync", "All saved")
	bob.closesDialog()
	bob.shoots("board")
	ada.closesDialog()
	ada.clicks(card(posters))
	ada.sees(".cm-line", "Forty|in colour")
	ada.clicks("dialog .close")
	ada.resizes(420, 800)
	ada.shoots("board-narrow")
	ada.resizes(1280, 720)
	require.Empty(t, append(ada.page.Errors(), bob.page.Errors()...))

	t.Log("Bob takes his data, and goes")
	downloads := t.TempDir()
	bob.call("Page.setDownloadBehavior", map[string]any{"behavior": "allow", "downloadPath": downloads})
	bob.types("#account", "\n")
	bob.types("#export", "\n")
	require.Eventually(t, func() bool {
		b, _ := os.ReadFile(filepath.Join(downloads, "bob.json"))
		return strings.Contains(string(b), "glasses")
	}, time.Minute, 50*time.Millisecond)
	ada.clicks(card(wine))
	ada.finds(".comments p")
	bob.types("[name=erase]", "bob\n")
	bob.finds("[name=user]")
	ada.sees(".comments p", "")
	ada.sees("[name=assignee] option", "Nobody|ada")
}
