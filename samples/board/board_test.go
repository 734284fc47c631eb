package board_test

import (
	"context"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/samples/board"
	v1 "github.com/martinelli-go/martinelli/samples/board/internal/v1"
	"github.com/martinelli-go/martinelli/txn"
)

func TestOfflineEditsMerge(t *testing.T) {
	inOffice(t, func(ctx context.Context, t *testing.T, o *office) {
		text := func(p variable.Place) *variable.TextHandle { return board.Descriptions.At(p, id+"/wine") }
		require.NoError(t, addCard(ctx, o.ada, "wine", "ada"))
		require.NoError(t, text(o.ada).Append(ctx, "Buy wine"))
		o.flush(ctx, o.ada)

		o.ada.Disconnect()
		o.bob.Disconnect()
		require.NoError(t, text(o.ada).Splice(ctx, 4, 0, "white "))
		require.NoError(t, text(o.bob).Append(ctx, " today"))
		require.NoError(t, board.Layout.At(o.ada, id).Move(ctx, 0, 1))
		require.NoError(t, board.Layout.At(o.bob, id).Move(ctx, 0, 1))
		require.NoError(t, board.Layout.At(o.ada, id).Append(ctx, board.Item{ID: "later", Column: true}))
		require.NoError(t, board.Layout.At(o.bob, id).Insert(ctx, 3, board.Item{ID: "tent"}))
		o.bob.Restart()
		o.Kill(2)
		o.Settle()
		o.ada.Connect()
		o.bob.Connect()
		o.flush(ctx, o.ada, o.bob)

		for _, p := range []variable.Place{o.ada, o.bob, o.Silo(0)} {
			require.Equal(t, "Buy white wine today", must(text(p).Value(ctx))(t))
			require.Equal(t, []string{"ideas", "wine", "next", "tent", "doing", "later"}, layout(t, p))
		}
	})
}

func TestFriendsWorkWithoutSilos(t *testing.T) {
	inOffice(t, func(ctx context.Context, t *testing.T, o *office) {
		for _, d := range []*graintest.Device{o.ada, o.bob} {
			require.NoError(t, d.Share(ctx, wholeBoard(d)...))
			d.Disconnect()
		}

		part := must(o.ada.Pipe(o.bob.Node))(t)
		defer part()

		require.NoError(t, addCard(ctx, o.ada, "wine", "bob"))
		require.NoError(t, board.Descriptions.At(o.ada, id+"/wine").Append(ctx, "Buy wine"))
		time.Sleep(3 * time.Second)
		require.Contains(t, layout(t, o.bob), "wine")
		require.NoError(t, board.Descriptions.At(o.bob, id+"/wine").Splice(ctx, 4, 0, "red "))

		o.bob.Connect() // he pushes her changes too
		o.flush(ctx, o.bob)

		for _, p := range []variable.Place{o.Silo(0), o.ada} {
			require.Contains(t, layout(t, p), "wine")
			require.Equal(t, "Buy red wine", must(board.Descriptions.At(p, id+"/wine").Value(ctx))(t))
		}
	})
}

func TestMembers(t *testing.T) {
	inOffice(t, func(ctx context.Context, t *testing.T, o *office) {
		ada, bob := o.boardAs(o.ada), o.boardAs(o.bob)
		require.ErrorIs(t, bob.Found(ctx, "Mine"), board.ErrTaken)
		require.ErrorIs(t, board.GetBoard(o.as(o.bob), id+"/x").Found(ctx, "Mine"), board.ErrName)
		require.ErrorIs(t, bob.SetRole(ctx, "bob", board.Owner), grains.ErrDenied)
		require.ErrorIs(t, bob.Remove(ctx, "ada"), grains.ErrDenied)
		require.ErrorIs(t, ada.ChangePlan(ctx, board.Free, board.Paid), grains.ErrDenied)
		require.ErrorIs(t, ada.SetRole(ctx, "ada", board.Editor), board.ErrLastOwner)
		require.ErrorIs(t, ada.Remove(ctx, "ada"), board.ErrLastOwner)
		require.ErrorIs(t, ada.Offer(ctx, "c y", board.Editor), board.ErrName)
		require.ErrorIs(t, ada.Offer(ctx, "cy", "king"), board.ErrRole)
		require.ErrorIs(t, ada.SetRole(ctx, "bob", "king"), board.ErrRole)
		require.ErrorIs(t, board.GetAccount(o.as(o.bob), "ada").Erase(ctx), grains.ErrDenied)
		require.ErrorIs(t, board.GetAccount(o.as(o.bob), "bob").EndSessions(ctx), grains.ErrDenied)

		require.NoError(t, ada.Remove(ctx, "bob"))
		time.Sleep(15 * time.Second)
		_, err := board.Layout.At(o.bob, id).All(ctx)
		require.ErrorIs(t, err, grains.ErrDenied, "his device has dropped its copy")
	})
}

func TestAMembershipBeginsWhenTheUserAccepts(t *testing.T) {
	inOffice(t, func(ctx context.Context, t *testing.T, o *office) {
		device := o.device("cy")
		ada := o.boardAs(o.ada)
		bob := o.boardAs(o.bob)
		cy := o.boardAs(device)
		export := func() board.Export {
			o.flush(ctx)
			return must(board.GetAccount(o.as(device), "cy").Export(ctx))(t)
		}
		require.ErrorIs(t, ada.SetRole(ctx, "cy", board.Editor), board.ErrNoMember)
		require.ErrorIs(t, cy.Accept(ctx), board.ErrNoOffer)
		require.ErrorIs(t, bob.Offer(ctx, "cy", board.Editor), grains.ErrDenied)
		require.ErrorIs(t, ada.Offer(ctx, "bob", board.Viewer), board.ErrOffered)

		for _, who := range []board.Board{ada, cy} { // she withdraws, and he declines
			require.NoError(t, ada.Offer(ctx, "cy", board.Editor))
			require.ErrorIs(t, ada.SetRole(ctx, "cy", board.Viewer), board.ErrNoMember)
			require.NoError(t, ada.Remove(ctx, "cy"))
			require.NoError(t, who.Withdraw(ctx, "cy"))
			require.ErrorIs(t, cy.Accept(ctx), board.ErrNoOffer)
			require.Empty(t, export().Offers)
		}

		require.NoError(t, ada.Offer(ctx, "cy", board.Viewer))
		require.ErrorIs(t, ada.Offer(ctx, "cy", board.Owner), board.ErrOffered)
		require.ErrorIs(t, ada.Accept(ctx), board.ErrNoOffer)
		require.ErrorIs(t, bob.Withdraw(ctx, "cy"), grains.ErrDenied)
		require.Equal(t, map[string]string{id: "Wine fair"}, export().Offers)
		require.Empty(t, export().Boards)
		for _, part := range append(wholeBoard(device), board.Roles.At(device, id), board.Candidates.At(device, id), board.Offers.At(device, "bob")) {
			require.ErrorIs(t, device.Hold(ctx, part), grains.ErrDenied)
		}
		require.False(t, o.revoked.Load())

		require.NoError(t, cy.Accept(ctx))
		require.Empty(t, export().Offers)
		require.Equal(t, board.Viewer, export().Boards[0].Role)
		require.NoError(t, device.Hold(ctx, wholeBoard(device)...))
		require.ErrorIs(t, ada.Offer(ctx, "dan", board.Viewer), board.ErrFull)

		require.NoError(t, ada.Remove(ctx, "cy"))
		o.flush(ctx)
		require.True(t, o.revoked.Load())
		require.ErrorIs(t, o.boardAs(device).Accept(ctx), board.ErrNoOffer)
	})
}

func TestRules(t *testing.T) {
	inOffice(t, func(ctx context.Context, t *testing.T, o *office) {
		viewer := o.join(ctx, "cy", board.Viewer)
		stranger := o.device("eve")
		hers := board.Comment{Card: "wine", Author: "ada", Text: "Red?"}
		require.NoError(t, board.Comments.At(o.ada, id).Append(ctx, hers))
		o.flush(ctx, o.ada)

		refused := func(d *graintest.Device, write func() error) {
			t.Helper()
			before := len(d.Refused())
			require.NoError(t, write())
			time.Sleep(3 * time.Second)
			require.Len(t, d.Refused(), before+1)
		}
		refused(viewer, func() error { return board.Layout.At(viewer, id).Move(ctx, 0, 1) })
		refused(viewer, func() error { return board.Descriptions.At(viewer, id+"/wine").Append(ctx, "No") })
		refused(o.bob, func() error { return board.Comments.At(o.bob, id).Append(ctx, hers) })
		refused(o.bob, func() error { return board.Comments.At(o.bob, id).Remove(ctx, 0, 1) })
		refused(o.bob, func() error { return board.Titles.At(o.bob, id).Set(ctx, "wine", " ") })
		refused(o.bob, func() error { return board.Due.At(o.bob, id).Set(ctx, "wine", -1) })
		refused(o.bob, func() error { return board.Assignees.At(o.bob, id).Set(ctx, "wine", "eve") })
		refused(o.bob, func() error { return board.Roles.At(o.bob, id).Set(ctx, "bob", board.Owner) })
		refused(o.bob, func() error {
			return board.Comments.At(o.bob, id).Append(ctx, board.Comment{Author: "bob", Text: "No card"})
		})
		// No erasure would find these two.
		refused(o.bob, func() error { return board.Done.At(o.bob, id+"/x").Add(ctx, "wine") })
		require.ErrorIs(t, o.bob.Hold(ctx, board.Descriptions.At(o.bob, id)), grains.ErrDenied)
		require.Equal(t, []board.Comment{hers}, all(t, board.Comments.At(o.bob, id).All))

		for _, part := range wholeBoard(stranger) {
			require.ErrorIs(t, stranger.Hold(ctx, part), grains.ErrDenied)
		}
		require.ErrorIs(t, o.bob.Hold(ctx, edge.Prefix(o.bob.Node, board.Descriptions, id)), grains.ErrDenied)
		require.ErrorIs(t, o.bob.Hold(ctx, dataflow.In(o.bob, board.OpenCards, "ada")), grains.ErrDenied)
	})
}

func TestOpenCards(t *testing.T) {
	inOffice(t, func(ctx context.Context, t *testing.T, o *office) {
		his := dataflow.In(o.bob, board.OpenCards, "bob")
		require.NoError(t, o.bob.Hold(ctx, his))
		require.NoError(t, addCard(ctx, o.ada, "hers", "ada"))
		for _, card := range []string{"wine", "finished", "deleted"} {
			require.NoError(t, addCard(ctx, o.ada, card, "bob"))
		}
		require.NoError(t, board.Done.At(o.ada, id).Add(ctx, "finished"))
		require.NoError(t, board.Layout.At(o.ada, id).Remove(ctx, 0, 1))
		o.flush(ctx, o.ada)
		o.bob.Disconnect()
		require.Equal(t, []board.Task{{User: "bob", Board: id, Card: "wine", Title: "wine"}}, all(t, his.All))

		require.NoError(t, o.boardAs(o.ada).Remove(ctx, "bob"))
		o.bob.Connect()
		time.Sleep(15 * time.Second)
		require.Empty(t, all(t, his.All))
	})
}

func TestEachDueDateRemindsOnce(t *testing.T) {
	inOffice(t, func(ctx context.Context, t *testing.T, o *office) {
		now := time.Now().Unix()
		inbox := board.Inbox.At(o.Silo(0), "bob")
		o.ada.Disconnect()

		for _, card := range []string{"wine", "finished", "postponed"} {
			require.NoError(t, addCard(ctx, o.ada, card, "bob"))
			require.NoError(t, board.Due.At(o.ada, id).Set(ctx, card, now+60))
		}

		o.ada.Connect()
		o.flush(ctx, o.ada)
		require.NoError(t, board.Done.At(o.ada, id).Add(ctx, "finished"))
		require.NoError(t, board.Due.At(o.ada, id).Set(ctx, "postponed", now+120))
		o.flush(ctx, o.ada)
		require.Empty(t, all(t, inbox.All))

		o.Kill(2)
		o.Advance(time.Until(time.Unix(now+70, 0)))
		first := board.Notice{Board: id, Card: "wine", Title: "wine", Due: now + 60}
		require.Equal(t, []board.Notice{first}, all(t, inbox.All))
		require.NoError(t, inbox.Remove(ctx, first))
		require.NoError(t, board.Done.At(o.ada, id).Add(ctx, "wine"))

		o.flush(ctx, o.ada)
		require.NoError(t, board.Done.At(o.ada, id).Remove(ctx, "wine")) // what was dismissed stays so
		o.flush(ctx, o.ada)
		o.Advance(time.Minute)
		require.Equal(t, []board.Notice{{Board: id, Card: "postponed", Title: "postponed", Due: now + 120}}, all(t, inbox.All))
	})
}

func TestALateCardAndAMemberWhoReturnsAreReminded(t *testing.T) {
	inOffice(t, func(ctx context.Context, t *testing.T, o *office) {
		s := o.Silo(0)
		require.NoError(t, addCard(ctx, o.ada, "wine", "bob"))
		require.NoError(t, board.Assignees.At(o.ada, id).Set(ctx, "tent", "ada"))
		o.flush(ctx, o.ada)
		require.NoError(t, o.boardAs(o.ada).Remove(ctx, "bob"))

		for _, card := range []string{"wine", "tent"} {
			require.NoError(t, board.Due.At(o.ada, id).Set(ctx, card, time.Now().Unix()+1))
		}

		o.flush(ctx, o.ada)
		require.Contains(t, must(board.GetAccount(s, "bob").Export(ctx))(t).Boards[0].Cards, "wine", "the board still has his name")

		require.NoError(t, board.Layout.At(o.ada, id).Insert(ctx, 0, board.Item{ID: "tent"}))
		o.flush(ctx, o.ada)
		require.Len(t, all(t, board.Inbox.At(s, "ada").All), 1)
		require.Empty(t, all(t, board.Inbox.At(s, "bob").All))

		o.join(ctx, "bob", board.Editor)
		o.flush(ctx)
		require.Len(t, all(t, board.Inbox.At(s, "bob").All), 1)
	})
}

func TestABoardIsPaidForOnce(t *testing.T) {
	inOffice(t, func(ctx context.Context, t *testing.T, o *office) {
		start := func(d *graintest.Device, token string) error {
			return board.Purchase.At(o.as(d), id+"/"+token).Start(ctx, board.Order{Board: id, Token: token})
		}
		buy := func(token string) error {
			require.NoError(t, start(o.ada, token))
			_, err := board.Purchase.At(o.as(o.ada), id+"/"+token).Wait(ctx)
			return err
		}

		require.ErrorIs(t, start(o.bob, "his"), grains.ErrDenied)
		require.ErrorIs(t, board.Purchase.At(o.as(o.ada), id+"/x").Start(ctx, board.Order{Board: "other"}), grains.ErrDenied)
		require.ErrorIs(t, buy("empty"), board.ErrDeclined)
		require.ErrorAs(t, buy("mute"), new(*txn.Failure))
		require.Zero(t, o.bank.total())
		require.NoError(t, o.boardAs(o.ada).Offer(ctx, "cy", board.Viewer))
		require.ErrorIs(t, o.boardAs(o.ada).Offer(ctx, "dan", board.Viewer), board.ErrFull)

		require.NoError(t, start(o.ada, "good"))
		for o.bank.total() == 0 && ctx.Err() == nil {
			time.Sleep(100 * time.Millisecond)
		}

		require.NoError(t, start(o.ada, "second"))
		o.Kill(2)
		o.Settle()
		require.NoError(t, buy("good"))
		require.ErrorIs(t, buy("second"), board.ErrBought)
		require.EqualValues(t, 4900, o.bank.total())
		require.NoError(t, o.boardAs(o.ada).Offer(ctx, "dan", board.Viewer))
	})
}

func TestExportAndErasure(t *testing.T) {
	inOffice(t, func(ctx context.Context, t *testing.T, o *office) {
		s := o.Silo(0)
		erase := func(user string) {
			t.Helper()
			require.NoError(t, board.GetAccount(s, user).Erase(ctx))
			must(board.Erasure.At(s, user).Wait(ctx))(t)
			time.Sleep(3 * time.Second)
		}
		say := func(d *graintest.Device, user string) []board.Comment {
			c := board.Comment{Card: "wine", Author: user, Text: "Red?"}
			require.NoError(t, board.Comments.At(d, id).Append(ctx, c))
			o.flush(ctx, d)
			return []board.Comment{c}
		}
		require.NoError(t, addCard(ctx, o.ada, "wine", "ada"))
		require.NoError(t, board.Descriptions.At(o.ada, id+"/wine").Append(ctx, "Buy wine"))
		emptied := board.Descriptions.At(s, id+"/tent")
		require.NoError(t, emptied.Append(ctx, "Ask Cy"))
		require.NoError(t, emptied.Set(ctx, ""))
		adas := say(o.ada, "ada")
		bobs := say(o.bob, "bob")
		cys := say(o.join(ctx, "cy", board.Editor), "cy")
		require.NoError(t, o.boardAs(o.ada).Remove(ctx, "cy"))

		cards := map[string]board.Card{"wine": {Title: "wine", Assignee: "ada"}}
		require.Equal(t, []board.BoardExport{{ID: id, Name: "Wine fair", Role: board.Owner, Cards: cards, Comments: adas}},
			must(board.GetAccount(o.as(o.ada), "ada").Export(ctx))(t).Boards)
		require.Equal(t, cys, must(board.GetAccount(s, "cy").Export(ctx))(t).Boards[0].Comments)

		erase("cy") // who has left
		erase("ada")
		require.Equal(t, bobs, all(t, board.Comments.At(o.bob, id).All))
		require.Empty(t, maps.Collect(must(board.Assignees.At(o.bob, id).All(ctx))(t)))
		require.Equal(t, map[string]board.Role{"bob": board.Owner}, maps.Collect(must(board.Roles.At(s, id).All(ctx))(t)))
		require.Empty(t, must(board.GetAccount(s, "ada").Export(ctx))(t).Boards)
		require.ErrorIs(t, o.boardAs(o.bob).Offer(ctx, "ada", board.Editor), board.ErrErased)

		require.NoError(t, o.boardAs(o.bob).Offer(ctx, "dan", board.Owner))
		require.NoError(t, o.boardAs(o.bob).Offer(ctx, "eve", board.Owner))
		erase("dan") // who has only an offer
		require.Equal(t, map[string]board.Role{"eve": board.Owner}, maps.Collect(must(board.Candidates.At(s, id).All(ctx))(t)))
		require.NoError(t, o.boardAs(o.bob).Offer(ctx, "fay", board.Viewer))

		erase("bob") // the board goes with its last member
		for _, user := range []string{"dan", "eve", "fay"} {
			require.Empty(t, must(board.GetAccount(s, user).Export(ctx))(t).Offers)
		}
		require.ErrorIs(t, o.boardAs(o.device("fay")).Accept(ctx), board.ErrNoOffer)
		require.True(t, must(board.GetBoard(s, id).Forget(ctx, "eve"))(t), "an erasure may come late")
		require.Empty(t, layout(t, s))
		require.ErrorIs(t, emptied.Append(ctx, "Back"), variable.ErrDeleted)
		require.Empty(t, must(board.Descriptions.At(s, id+"/wine").Value(ctx))(t))
		require.ErrorIs(t, o.boardAs(o.device("eve")).Found(ctx, "Mine"), board.ErrTaken)

		// The administrator's part, as in the README.
		o.ada.Disconnect()
		var keys []cluster.EraseKey
		for _, kind := range []string{"Account", "boards", "offers", "inbox", "erasure"} {
			keys = append(keys, cluster.EraseKey{Kind: kind, Key: "ada"})
		}
		must(must(o.Operator().Data(ctx))(t).Erase(ctx, keys, cluster.EraseOptions{}))(t)
	})
}

// A device makes a card under the first version, and hands it in to the second.
func TestUpgradeFromTheFirstVersion(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 3, v1.Grains())
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()

		ada := c.Device("ada")
		old := v1.GetBoard(must(ada.Online(ctx))(t), id)
		require.NoError(t, old.Found(ctx, "Wine fair"))
		require.NoError(t, old.Invite(ctx, "bob"))
		time.Sleep(time.Second)
		require.NoError(t, ada.Hold(ctx, v1.Layout.At(ada, id)))

		ada.Disconnect()
		require.NoError(t, v1.Layout.At(ada, id).Insert(ctx, 0, v1.Item{ID: "wine"}))

		c.UpgradeWith(threeSilos(nil), 0, 1, 2) // the migration has no way back
		ada.Upgrade(board.Shared())
		ada.Connect()
		require.NoError(t, ada.Flush(ctx))
		time.Sleep(time.Second)
		s := c.Silo(0)
		require.Equal(t, []string{"wine"}, layout(t, s))
		require.ErrorIs(t, board.GetBoard(must(c.Device("bob").Online(ctx))(t), id).Remove(ctx, "ada"), grains.ErrDenied)

		fair := board.GetBoard(s, id)
		require.ErrorIs(t, fair.Remove(ctx, "ada"), board.ErrLastOwner)
		require.NoError(t, fair.Offer(ctx, "cy", board.Viewer))
		require.ErrorIs(t, fair.Offer(ctx, "dan", board.Viewer), board.ErrFull)
		require.NoError(t, board.GetBoard(must(c.Device("cy").Online(ctx))(t), id).Accept(ctx))
		require.NoError(t, fair.ChangePlan(ctx, board.Free, board.Paying))
		require.Equal(t, "Wine fair", must(board.GetAccount(s, "bob").Export(ctx))(t).Boards[0].Name)
	})
}
