package main

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/samples/rental/equipment"
	"github.com/martinelli-go/martinelli/samples/rental/org"
	"github.com/martinelli-go/martinelli/txn"
)

const day = 24 * time.Hour

// world is a cluster in which ada has created the organisation acme, with a drill. It is also the provider of payments and mail.
type world struct {
	*testing.T
	*graintest.Cluster
	isDown atomic.Bool
	mu     sync.Mutex
	calls  []string
}

func inWorld(t *testing.T, test func(ctx context.Context, t *testing.T, w *world)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := &world{T: t}
		w.Cluster = graintest.StartWith(t, graintest.Config{
			Silos: 3, Accounts: accounts,
			Grains:   slices.Concat(org.Grains(w.mail), equipment.Grains(w.mail, w)),
			Rules:    slices.Concat(org.Rules(), equipment.Rules()),
			ClaimsOf: func(p string) grains.Claims { return grains.Claims{Name: p, Email: p + "@example.com"} },
		})

		require.NoError(t, w.account("ada").Refresh(t.Context()))
		require.NoError(t, w.account("ada").Found(t.Context(), "acme", "Acme Tools"))
		require.NoError(t, w.desk("ada").Save(t.Context(), "drill", equipment.Item{Name: "Drill", Deposit: 5000}))
		test(t.Context(), t, w)
	})
}

func (w *world) note(call string) error {
	if w.isDown.Load() {
		return errors.New("the provider is down")
	}

	w.mu.Lock()
	defer w.mu.Unlock()

	w.calls = append(w.calls, call)
	return nil
}

func (w *world) Charge(_ context.Context, _, reference string, cents int32) error {
	return w.note(fmt.Sprint("charge ", reference, " ", cents))
}

func (w *world) Refund(_ context.Context, _, reference string) error {
	return w.note("refund " + reference)
}

func (w *world) mail(_ context.Context, address, subject, _ string) error {
	return w.note("mail " + address + ": " + subject)
}

// after lets time pass, and checks what the provider was asked since the last check.
func (w *world) after(d time.Duration, calls ...string) {
	w.Helper()
	w.Advance(d)
	w.mu.Lock()
	defer w.mu.Unlock()

	require.Equal(w.T, calls, w.calls)
	w.calls = nil
}

// as opens a new session, after those that a change of roles ends have ended.
func (w *world) as(user string) grains.Caller {
	time.Sleep(time.Second)
	session, err := w.Device(user).Online(w.Context())
	require.NoError(w.T, err)
	return session
}

func (w *world) account(user string) org.Account { return org.GetAccount(w.as(user), user) }
func (w *world) acme(user string) org.Org        { return org.GetOrg(w.as(user), "acme") }
func (w *world) desk(user string) equipment.Desk { return equipment.GetDesk(w.as(user), "acme") }

func (w *world) invite(admin, address string, role org.Role) (secret string) {
	w.Helper()
	path, err := w.acme(admin).Invite(w.Context(), address, role)
	require.NoError(w.T, err)
	_, secret, _ = strings.Cut(path, "secret=")
	return secret
}

func (w *world) join(user string, role org.Role) {
	w.Helper()
	secret := w.invite("ada", user+"@example.com", role)
	require.NoError(w.T, w.account(user).Refresh(w.Context()))
	require.NoError(w.T, w.account(user).Accept(w.Context(), "acme", secret))
	w.after(time.Second, "mail "+user+"@example.com: Join Acme Tools")
}

func (w *world) members() map[string]org.Role {
	time.Sleep(time.Second)
	all, err := org.Members.At(w.Silo(0), "acme").All(w.Context())
	require.NoError(w.T, err)
	return maps.Collect(all)
}

func (w *world) book(user, id string) error {
	return w.desk(user).Book(w.Context(), "drill", id, time.Now(), time.Now().Add(3*day))
}

func (w *world) status(id string) equipment.Status {
	time.Sleep(time.Second)
	booking, _, err := equipment.Bookings.At(w.Silo(0), "acme/drill").Get(w.Context(), id)
	require.NoError(w.T, err)
	return booking.Status
}

// report calls the webhook, and returns the status of its response.
func (w *world) report(secret, id string, paid bool) int {
	body := fmt.Sprintf(`{"reference": "acme/drill/%s", "paid": %t}`, id, paid)
	mac := hmac.New(sha256.New, []byte(secret))
	mac.Write([]byte(body))
	request := httptest.NewRequestWithContext(w.Context(), http.MethodPost, "/", strings.NewReader(body))
	response := httptest.NewRecorder()
	request.Header.Set("Signature", fmt.Sprintf("%x", mac.Sum(nil)))
	webhook(w.Silo(1), "secret")(response, request)

	return response.Code
}

func TestTenantsAreApart(t *testing.T) {
	inWorld(t, func(ctx context.Context, t *testing.T, w *world) {
		w.join("bob", org.Staff)
		require.NoError(t, w.account("eve").Found(ctx, "acme2", "Eve's"))

		api := func(user, method, path, body string) int {
			who := func(*http.Request) (string, error) { return user, nil }
			response := httptest.NewRecorder()
			w.Silo(0).API(who, silo.APIConfig{Serve: []string{"*"}}).ServeHTTP(response,
				httptest.NewRequestWithContext(ctx, method, path, strings.NewReader(body)))
			return response.Code
		}

		for _, r := range []struct{ method, path, body, allowed string }{
			{"GET", "/variables/items/acme", "", "ada bob"},
			{"GET", "/variables/bookings/acme%2Fdrill", "", "ada bob"},
			{"GET", "/variables/members/acme", "", "ada bob"},
			{"GET", "/variables/profiles/ada", "", "ada bob"},
			{"GET", "/variables/invitations/acme", "", "ada"},
			{"GET", "/variables/memberships/bob", "", "bob"},
			{"PUT", "/files/photos/acme%2Fbob%2F1", "photo", "bob"},
			{"GET", "/files/photos/acme%2Fbob%2F1", "", "ada bob"},
			{"POST", "/variables/album/acme", `{"put": [{"key": "acme/bob/1", "value": "drill"}]}`, "bob"},
			{"POST", "/variables/defects/acme", `{"put": [{"key": "drill/dirty", "value": 2500}]}`, "ada bob"},
			{"POST", "/variables/defects/acme", `{"put": [{"key": "drill/dirty", "value": -1}]}`, ""},
			{"POST", "/variables/members/acme", `{"put": [{"key": "eve", "value": "admin"}]}`, ""},
			{"POST", "/grains/equipment.Desk/acme/Save", `{"id": "saw", "item": {"name": "Saw"}}`, "ada"},
			{"POST", "/grains/org.Org/acme/Invite", `{"address": "eve@example.com", "role": "admin"}`, "ada"},
			{"POST", "/grains/org.Org/acme/EndSessions", `{"principal": "ada"}`, ""},
			{"POST", "/grains/org.Account/ada/Erase", `{}`, ""},
			{"POST", "/grains/org.Org/acme/Remove", `{"principal": "cyd"}`, "ada"},
		} {
			for _, user := range []string{"eve", "bob", "ada"} {
				if status := api(user, r.method, r.path, r.body); strings.Contains(r.allowed, user) {
					require.Less(t, status, 300, "%s: %v", user, r)
				} else {
					require.Equal(t, http.StatusForbidden, status, "%s: %v", user, r)
				}
			}
		}
	})
}

func TestNamesAreUnique(t *testing.T) {
	inWorld(t, func(ctx context.Context, t *testing.T, w *world) {
		eve := w.account("eve")
		require.ErrorIs(t, eve.Found(ctx, "other", " acme  TOOLS"), org.ErrNameTaken)
		require.ErrorIs(t, eve.Found(ctx, "acme", "Mine now"), org.ErrInvalid)
		require.ErrorIs(t, eve.Found(ctx, "acme/drill", "Mine now"), org.ErrInvalid)
		require.ErrorIs(t, w.desk("ada").Save(ctx, "second", equipment.Item{Name: "drill "}), equipment.ErrDuplicate)
		require.NoError(t, w.desk("ada").Save(ctx, "drill", equipment.Item{Name: "DRILL"}))
	})
}

func TestAnInvitationWorksOnceForItsAddress(t *testing.T) {
	inWorld(t, func(ctx context.Context, t *testing.T, w *world) {
		secret := w.invite("ada", "Bob@Example.com", org.Staff)
		late := w.invite("ada", "cyd@example.com", org.Staff)
		require.ErrorIs(t, w.account("eve").Accept(ctx, "acme", secret), org.ErrNotInvited)
		require.ErrorIs(t, w.account("bob").Accept(ctx, "acme", late), org.ErrNotInvited)
		require.NoError(t, w.account("bob").Accept(ctx, "acme", secret))
		require.ErrorIs(t, w.account("bob").Accept(ctx, "acme", secret), org.ErrNotInvited)

		own := w.invite("ada", "ada@example.com", org.Staff)
		require.NoError(t, w.account("ada").Accept(ctx, "acme", own))
		w.Advance(8 * day)
		require.ErrorIs(t, w.account("cyd").Accept(ctx, "acme", late), org.ErrNotInvited)
		require.Equal(t, map[string]org.Role{"ada": org.Admin, "bob": org.Staff}, w.members())

		acme := w.acme("ada")
		for range 100 { // The expired invitation does not count.
			_, err := acme.Invite(ctx, "cyd@example.com", org.Staff)
			require.NoError(t, err)
		}

		_, err := acme.Invite(ctx, "cyd@example.com", org.Staff)
		require.ErrorIs(t, err, org.ErrTooManyInvitations)
	})
}

func TestARemovedMemberNeedsANewInvitation(t *testing.T) {
	inWorld(t, func(ctx context.Context, t *testing.T, w *world) {
		w.join("bob", org.Admin)
		spare := w.invite("ada", "bob@example.com", org.Admin)
		forFriend := w.invite("bob", "eve@example.com", org.Admin)
		phone := w.Device("bob")
		items := equipment.Items.At(phone, "acme")
		require.NoError(t, phone.Hold(ctx, items))

		require.NoError(t, w.acme("ada").Remove(ctx, "bob"))
		time.Sleep(10 * time.Second)
		_, hasDrill, _ := items.Get(ctx, "drill")
		require.False(t, hasDrill)
		require.ErrorIs(t, w.account("bob").Accept(ctx, "acme", spare), org.ErrNotInvited)
		require.ErrorIs(t, w.account("eve").Accept(ctx, "acme", forFriend), org.ErrNotInvited)

		secret := w.invite("ada", "bob@example.com", org.Staff)
		require.NoError(t, w.account("bob").Accept(ctx, "acme", secret))
		require.ErrorIs(t, w.acme("ada").SetRole(ctx, "ada", org.Staff), org.ErrLastAdmin)
		require.ErrorIs(t, w.acme("ada").SetRole(ctx, "eve", org.Staff), org.ErrInvalid)
		require.NoError(t, w.acme("bob").Remove(ctx, "bob"))
		require.Equal(t, map[string]org.Role{"ada": org.Admin}, w.members())
	})
}

func TestOneOfManyBookingsWins(t *testing.T) {
	inWorld(t, func(ctx context.Context, t *testing.T, w *world) {
		desk := w.desk("ada")
		from := time.Now()
		to := time.Now().Add(day)
		errs := make([]error, 30)
		var wg sync.WaitGroup
		for i := range errs {
			wg.Go(func() { errs[i] = desk.Book(ctx, "drill", fmt.Sprint(i), from, to) })
		}

		wg.Wait()
		winner := slices.Index(errs, nil)
		require.NotEqual(t, -1, winner)

		for _, err := range slices.Delete(errs, winner, winner+1) {
			require.ErrorIs(t, err, equipment.ErrOverlap)
		}

		require.NoError(t, desk.Book(ctx, "drill", fmt.Sprint(winner), from, to))
		w.after(time.Minute, fmt.Sprintf("charge acme/drill/%d 5000", winner))
		require.NoError(t, desk.Book(ctx, "drill", "next", to, to.Add(day)))
		require.ErrorIs(t, desk.Book(ctx, "drill", "backwards", to, from), equipment.ErrPeriod)
	})
}

func TestAPaidDepositIsReturnedAtTheEnd(t *testing.T) {
	inWorld(t, func(_ context.Context, t *testing.T, w *world) {
		require.NoError(t, w.book("ada", "1"))
		require.Equal(t, http.StatusUnauthorized, w.report("guess", "1", true))
		require.Equal(t, equipment.Held, w.status("1"))
		require.Equal(t, http.StatusOK, w.report("secret", "1", true))
		require.Equal(t, http.StatusOK, w.report("secret", "1", false))
		require.Equal(t, equipment.Confirmed, w.status("1"))

		w.after(day, "charge acme/drill/1 5000")
		w.after(day+time.Hour, "mail ada@example.com: Drill is due back soon")
		w.after(day, "refund acme/drill/1")
	})
}

func TestABookingWithoutItsDepositFreesTheItem(t *testing.T) {
	inWorld(t, func(ctx context.Context, t *testing.T, w *world) {
		require.NoError(t, w.book("ada", "declined"))
		require.Equal(t, http.StatusOK, w.report("secret", "declined", false))
		w.after(time.Minute, "charge acme/drill/declined 5000", "refund acme/drill/declined")

		require.NoError(t, w.book("ada", "unpaid"))
		w.after(time.Hour, "charge acme/drill/unpaid 5000", "refund acme/drill/unpaid")
		require.Equal(t, http.StatusOK, w.report("secret", "unpaid", true))
		require.Equal(t, equipment.Cancelled, w.status("unpaid"))

		require.NoError(t, w.book("ada", "regretted"))
		require.Equal(t, http.StatusOK, w.report("secret", "regretted", true))
		require.NoError(t, w.desk("ada").Cancel(ctx, "drill", "regretted"))
		w.after(4*day, "charge acme/drill/regretted 5000", "refund acme/drill/regretted")
		require.Equal(t, equipment.Cancelled, w.status("regretted"))
	})
}

func TestAPaymentThatKeepsFailingPausesForRepair(t *testing.T) {
	inWorld(t, func(ctx context.Context, t *testing.T, w *world) {
		pause := func(id string) txn.Run[equipment.Order] {
			w.isDown.Store(true)
			require.NoError(t, w.book("ada", id))
			w.after(time.Hour)
			run := equipment.Deposit.At(w.Silo(0), "acme/drill/"+id)
			status, err := run.Status(ctx)
			require.NoError(t, err)
			require.Equal(t, "repair", status.WaitsFor())
			require.Equal(t, equipment.Held, w.status(id))

			return run
		}
		require.NoError(t, pause("1").Cancel(ctx))
		require.Equal(t, equipment.Cancelled, w.status("1"), "the item is free while the provider is still down")

		w.isDown.Store(false)
		w.after(time.Hour, "refund acme/drill/1")

		run := pause("2")
		w.isDown.Store(false)
		order, err := run.Data(ctx)
		require.NoError(t, err)
		order.Cents = 4000
		require.NoError(t, run.Repair(ctx, order))
		require.NoError(t, run.Resume(ctx))

		w.after(time.Minute, "charge acme/drill/2 4000")
		require.Equal(t, http.StatusOK, w.report("secret", "2", true))
		require.Equal(t, equipment.Confirmed, w.status("2"))
	})
}

func TestDeletingAnAccountOrphansNoMembers(t *testing.T) {
	inWorld(t, func(ctx context.Context, t *testing.T, w *world) {
		deletes := func(user string) {
			if err := w.account(user).Delete(ctx); !errors.Is(err, grains.ErrUnknown) { // The session may end before the reply.
				require.NoError(t, err)
			}
		}

		w.join("bob", org.Staff)
		require.NoError(t, w.book("ada", "1"))
		require.Equal(t, http.StatusOK, w.report("secret", "1", true))
		require.ErrorIs(t, w.account("ada").Delete(ctx), org.ErrLastAdmin)
		require.NoError(t, w.acme("ada").SetRole(ctx, "bob", org.Admin))
		deletes("ada")
		require.Equal(t, map[string]org.Role{"bob": org.Admin}, w.members())

		w.after(4*day, "charge acme/drill/1 5000", "refund acme/drill/1")
		profile, _, err := org.Profiles.At(w.Silo(0), "ada").Value(ctx)
		require.NoError(t, err)
		require.Zero(t, profile)

		// The last member closes the organisation. Its name is free again, but its id and its data are not.
		deletes("bob")
		require.ErrorIs(t, w.account("eve").Found(ctx, "acme", "Acme Tools"), org.ErrInvalid)
		require.NoError(t, w.account("eve").Found(ctx, "new", "Acme Tools"))
	})
}
