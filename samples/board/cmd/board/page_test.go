package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/samples/board"
	"github.com/martinelli-go/martinelli/samples/browser"
)

func column(title string) string { return fmt.Sprintf(".column[aria-label=%q]", title) }
func card(title string) string   { return fmt.Sprintf(".card[title=%q]", title) }

var ideas, next, doing = column("Ideas"), column("Up next"), column("In progress")

// Ada uses the mouse, and Bob only the keyboard. Each has a profile and a silo. Each part has a board of its own.
func TestBoardInChromium(t *testing.T) {
	browser.Need(t)
	const built = "../../web/dist"
	require.DirExists(t, built, "run make board-page")

	c := graintest.StartWith(t, graintest.Config{Silos: 3, Grains: board.Grains(fakePayments{}), Rules: board.Rules(), Friends: &silo.Friends{Grant: grant}})
	ada := &person{name: "ada", silo: c.Silo(0), hasMouse: true}
	bob := &person{name: "bob", silo: c.Silo(1)}
	ada.signsIn(t, built)
	bob.signsIn(t, built)
	ada.shoots("board-empty")

	part := func(name, title string, play func(ada, bob *person)) {
		t.Run(name, func(t *testing.T) {
			for _, p := range []*person{ada, bob} {
				p.t = t
				p.cut(false)
				p.presses(plain, "Escape") // the part before may have left a dialog open
				p.sees("dialog")
			}

			found(ada, bob, title)
			play(ada, bob)
			require.Empty(t, append(ada.surprises(), bob.surprises()...))
		})
	}

	part("offline", "Cellar", editOffline)
	part("friends", "Picnic", meetWithoutSilos)
	part("online", "Wine fair", editOnline)
	part("roles", "Harvest", takeRightsAway)
	part("offers", "Tasting", answerOffers)
	part("erasure", "Farewell", exportAndErase)
}

func bothSee(ada, bob *person, selector string, texts ...string) {
	ada.t.Helper()
	ada.sees(selector, texts...)
	bob.sees(selector, texts...)
}

const wine, tent, band, posters = "Order the wine", "Rent a tent", "Book a band", "Print posters"

const accept, decline = ".offers button:first-of-type", ".offers button:last-of-type"

func foundAndOffer(ada *person, title string) {
	ada.fills("[name=board]", title+"\n")
	ada.sees("main h2", title)
	ada.chooses("#members")
	ada.fills("[name=member]", "bob\n")
}

// found leaves both on a new board with three cards.
func found(ada, bob *person, title string) {
	foundAndOffer(ada, title)
	bob.chooses(accept)
	bob.sees("main h2", title)
	ada.sees(".candidate")
	ada.sees(".members strong", "ada", "bob")
	ada.closesDialog()
	bob.chooses(fmt.Sprintf("nav [title=%q]", title))
	ada.finds(".visitors [title=bob]")
	ada.fills(ideas+" [name=card]", wine+"\n"+tent+"\n"+band+"\n")
	bothSee(ada, bob, ideas+" .title", wine, tent, band)
}

func editOnline(ada, bob *person) {
	ada.drags(card(wine), doing, "board-drag")
	bothSee(ada, bob, doing+" .title", wine)
	bob.reaches(card(tent))
	bob.presses(plain, "ArrowDown")
	bob.presses(shift, "ArrowUp")
	bothSee(ada, bob, ideas+" .title", band, tent)
	bob.presses(shift, "ArrowRight")
	bothSee(ada, bob, next+" .title", band)
	bob.finds(card(band) + ":focus")

	// A column moves with its cards.
	ada.drags(doing+" .grip", ideas, "board-drag-column")
	bothSee(ada, bob, ".card .title", wine, tent, band)
	bob.reaches(doing + " .grip")
	bob.presses(plain, "ArrowRight")
	bothSee(ada, bob, ".card .title", tent, wine, band)
	bob.presses(plain, "ArrowRight")
	bothSee(ada, bob, ".card .title", tent, band, wine)

	// Columns and cards come and go.
	bob.fills("[name=column]", "Later\n")
	ada.fills(column("Later")+" [name=card]", "Sweep\n")
	bob.chooses(card("Sweep"))
	bob.writes("End", "All")
	bob.confirms("dialog .danger")
	ada.chooses(column("Later") + " .cross")
	bothSee(ada, bob, column("Later"))
	ada.fills(ideas+" [name=card]", "Hold a blind tasting\n")
	ada.fills(next+" [name=card]", posters+"\n")
	ada.fills(doing+" [name=card]", "Permit\n")
	ada.chooses(card("Permit"))
	ada.replaces("dialog .heading", "Get the permit")
	ada.selects("[name=assignee]", "a")
	ada.chooses("#done")
	bob.sees(card("Get the permit")+" .good", "Done")
	ada.closesDialog()

	// Both type in one description, and neither waits for the other.
	ada.chooses(card(wine))
	bob.chooses(card(wine))
	bob.fills("[name=comment]", "I will bring the big glasses.\n")
	bothSee(ada, bob, ".comments p", "I will bring the big glasses.")
	ada.attachesPicture("label.png")
	bob.sees(".attachments a", "label.png")
	bob.awaits(`document.querySelector(".attachments img").naturalWidth == 40`)
	ada.chooses(".attachments .cross")
	bothSee(ada, bob, ".attachments a")
	ada.writes("End", "Barolo")
	bothSee(ada, bob, ".cm-line", "Barolo")
	ada.writes("Home", "")
	bob.writes("End", "")

	const hers, his = "Six cases of ", " and Riesling"
	for i := range len(hers) {
		ada.types(hers[i : i+1])
		bob.types(his[i : i+1])
	}

	bothSee(ada, bob, ".cm-line", "Six cases of Barolo and Riesling")
	ada.finds(".cm-peerCaret[data-label=bob]")
	ada.selects("[name=assignee]", "b")
	ada.chooses("#due-now")
	bob.sees(".inbox strong", wine)
	bothSee(ada, bob, "#sync", "All saved")
	ada.shoots("board-card")
	bob.closesDialog()
	bob.resizes(1280, 580)
	bob.shoots("board")
	bob.resizes(1280, 720)
	ada.prefers("dark")
	ada.shoots("board-dark")
	ada.prefers("light")
	ada.resizes(420, 800)
	ada.shoots("board-narrow-card")
	ada.closesDialog()
	ada.shoots("board-narrow")
	ada.resizes(1280, 720)
	bob.chooses("#mine")
	bob.notices(".tasks .badge", "Wine fair")
	bob.shoots("board-mine")
}

func editOffline(ada, bob *person) {
	ada.chooses(card(wine))
	ada.writes("End", "Barolo")
	ada.selects("[name=assignee]", "b")
	bob.chooses(card(wine))
	bob.sees(".cm-line", "Barolo")
	bob.sees("#mine small", "1")

	bob.goesOffline()
	bob.writes("End", ", well aired")
	bob.closesDialog()
	bob.reaches(card(tent))
	bob.presses(shift, "ArrowRight")
	bob.fills(ideas+" [name=card]", posters+"\n")
	bob.chooses(card(posters))
	bob.writes("End", "Forty\nin colour") // a key that no silo knows yet
	bob.closesDialog()
	bob.notices("#sync", "changes wait")
	bob.does(bob.page.Reload)
	bob.sees(ideas+" .title", wine, band, posters)
	bob.sees(next+" .title", tent)
	bob.notices("#sync", "changes wait")
	bob.shoots("board-offline")
	searchOffline(bob)
	bob.chooses("#mine")
	bob.sees(".tasks strong", wine)
	bob.chooses(".tasks a")
	bob.sees(".cm-line", "Barolo, well aired")

	ada.writes("Home", "Old ")
	ada.closesDialog()
	ada.drags(card(tent), doing, "board-drag") // both move it, and it stays one card
	ada.sees(doing+" .title", tent)
	ada.chooses(card(wine))
	ada.sees(".cm-line", "Old Barolo")

	bob.cut(false)
	bothSee(ada, bob, ".cm-line", "Old Barolo, well aired")
	bothSee(ada, bob, "#sync", "All saved")
	bothSee(ada, bob, ".card .title", wine, band, posters, tent)
	ada.closesDialog()
	ada.chooses(card(posters))
	ada.sees(".cm-line", "Forty", "in colour")
}

// searchOffline finds a card that no silo has yet. The wine is assigned to Bob.
func searchOffline(bob *person) {
	bob.replaces("[name=search]", "PÓST pr")
	bob.sees(".card .title", posters)
	bob.sees(next + " .cross") // its card is only hidden
	bob.fills(ideas+" [name=card]", "Price the postcards\n")
	bob.sees(".card .title", posters, "Price the postcards")
	bob.chooses(card("Price the postcards"))
	bob.confirms("dialog .danger")
	bob.replaces("[name=search]", "a")
	bob.sees(".card .title", band, tent)
	bob.selects("[name=filter]", "b")
	bob.sees(".card .title")
	bob.replaces("[name=search]", "the")
	bob.sees(".card .title", wine)
	bob.chooses("#show-all")
	bob.sees(".card .title", wine, band, posters, tent)
}

// The browsers connect over the loopback interface, without a STUN or TURN server.
func meetWithoutSilos(ada, bob *person) {
	ada.goesOffline()
	bob.goesOffline()
	first := bob.page // it runs the node, and so has the connection
	bob.opensTab(bob.address())
	defer func() {
		second := bob.page
		bob.page = first
		bob.does(second.Close)
		require.Empty(bob.t, second.Errors())
	}()

	var invitation, reply string
	ada.chooses("#friends")
	ada.chooses("#invite")
	ada.reads(&invitation, "dialog textarea", "value")
	ada.shoots("board-invitation")
	bob.chooses("#friends")
	bob.replaces("[name=meeting]", invitation[:len(invitation)/2])
	bob.finds("dialog [role=alert]")
	bob.replaces("[name=meeting]", invitation)
	bob.reads(&reply, "dialog textarea", "value")
	bob.shoots("board-reply")
	ada.replaces("[name=meeting]", reply)
	ada.sees("dialog li strong", "bob")
	bob.sees("dialog li strong", "ada")
	ada.shoots("board-met")
	ada.closesDialog()
	bob.closesDialog()

	ada.drags(card(wine), doing, "board-drag")
	bothSee(ada, bob, doing+" .title", wine)
	bob.fills(next+" [name=card]", posters+"\n")
	ada.chooses(card(posters))
	bob.chooses(card(posters))
	ada.writes("End", "Forty")
	bob.sees(".cm-line", "Forty")
	bob.writes("End", " in colour")
	ada.sees(".cm-line", "Forty in colour")
	ada.closesDialog()
	ada.notices("#sync", "changes wait")
	ada.shoots("board-friends")

	bob.cut(false) // he pushes her changes too
	bob.sees("#sync", "All saved")
	ada.sees("#sync", "Offline")
	_, key, _ := strings.Cut(bob.address(), "#")
	bob.waitsFor(func() bool {
		text, _ := board.Descriptions.At(bob.silo, key).Value(bob.t.Context())
		return text == "Forty in colour"
	})
	ada.cut(false)
	ada.does(ada.page.Reload)
	ada.sees("#sync", "All saved")
	bothSee(ada, bob, ".card .title", tent, band, posters, wine)
	ada.chooses(card(posters))
	bothSee(ada, bob, ".cm-line", "Forty in colour")
}

func takeRightsAway(ada, bob *person) {
	ada.chooses("#members")
	ada.fills("[name=token]", "1\n")
	ada.notices("dialog [role=alert]", "declined")
	ada.notices("dialog [role=status]", "A free board")
	ada.shoots("board-members")
	ada.replaces("[name=token]", "4242")
	bothSee(ada, bob, "#plan", "Team plan")

	bob.goesOffline()
	bob.fills(ideas+" [name=card]", posters+"\n")
	bob.chooses(card(posters))
	bob.writes("End", "Forty")
	bob.closesDialog()
	bob.notices("#sync", "wait")
	ada.selects(`[aria-label="Role of bob"]`, "v")
	ada.finds(`[aria-label="Role of bob"] [value=viewer]:checked`)
	_, id, _ := strings.Cut(bob.address(), "#")
	bob.waitsFor(func() bool { // until his silo has heard of it, it would let the changes through
		role, _, _ := board.Roles.At(bob.silo, id).Get(bob.t.Context(), "bob")
		return role == board.Viewer
	})
	bob.cut(false)
	bob.notices(".problem blockquote", posters)
	bob.notices(".problem blockquote", "Forty")
	bob.notices("main header", "Read only")
	bothSee(ada, bob, ".card .title", wine, tent, band)
	bob.sees("#sync", "All saved")
	bob.shoots("board-refused")
	bob.chooses(".problem .cross")
	bob.sees(".problem")

	bob.isExpelled = true
	ada.confirms(".members li:last-child button")
	bob.notices("main", "when you have accepted")
	bob.sees("nav [title=Harvest]")
}

func answerOffers(ada, bob *person) {
	foundAndOffer(ada, "Chores")
	ada.sees(".candidate strong", "bob")
	bob.chooses(decline)
	ada.sees(".members strong", "ada")
	bob.sees(".offers strong")
	ada.closesDialog()

	bob.fills("[name=board]", "Vineyard\n")
	bob.sees("main h2", "Vineyard")
	bob.chooses("#members")

	offer := func() {
		bob.sees(".members strong", "bob")
		ada.sees(".offers strong")
		bob.fills("[name=member]", "ada\n")
		bob.sees(".candidate strong", "ada")
		ada.sees(".offers strong", "Vineyard")
		ada.sees("nav [title=Vineyard]")
	}

	offer()
	bob.shoots("board-offered")
	ada.shoots("board-offer")
	ada.resizes(420, 800)
	ada.shoots("board-narrow-offer")
	ada.resizes(1280, 720)
	bob.chooses(".candidate button")
	offer()
	ada.chooses(decline)
	offer()
	ada.chooses(accept)
	ada.sees("main h2", "Vineyard")
	bothSee(ada, bob, "#members", "Members · 2")
	bob.closesDialog() // the next part reconnects, which disables the input that has the focus
}

func exportAndErase(ada, bob *person) {
	ada.chooses(card(wine))
	bob.chooses(card(wine))
	bob.fills("[name=comment]", "Goodbye\n")
	ada.sees(".comments p", "Goodbye")
	bob.closesDialog()

	downloads := bob.t.TempDir()
	bob.call("Page.setDownloadBehavior", map[string]any{"behavior": "allow", "downloadPath": downloads})
	bob.chooses("#account")
	bob.chooses("#export")
	bob.waitsFor(func() bool {
		b, _ := os.ReadFile(filepath.Join(downloads, "bob.json"))
		return strings.Contains(string(b), "Goodbye")
	})

	bob.shoots("board-account")
	bob.isExpelled = true
	bob.fills("[name=erase]", "bob\n")
	bob.fills("[name=user]", "bob\n")
	bob.notices("[role=alert]", "erased")
	ada.sees(".comments p")
	ada.sees("[name=assignee] option", "Nobody", "ada")
}
