package device

import (
	"cmp"
	"flag"
	"fmt"
	"math/bits"
	"math/rand/v2"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
)

var parties = flag.Uint64("parties", 300, "how many random histories of friends to run")

// A history has partySteps actions, each with some messages. One of longEvery has four times as many.
const partySteps, longEvery = 28, 31

// playParty plays the history of a seed.
func playParty(seed uint64, subjects []subject, plan partyPlan) (p *party, err error) {
	r := rand.New(rand.NewPCG(seed, 1))
	plan.twin = r.IntN(4) == 0
	plan.prefix = r.IntN(3) == 0
	plan.peeks = r.IntN(2) == 0
	plan.groups = r.IntN(3) > 0
	plan.maxBytes = 1 << 20
	plan.dishonest, plan.stormy = plan.dishonest || r.IntN(4) > 0, plan.stormy || r.IntN(2) == 0
	plan.narrow = r.IntN(3) == 0
	plan.tangled = seed%19 >= 14

	p = newParty(seed, &subjects[seed%uint64(len(subjects))], plan)
	defer func() {
		violation := recover()
		if _, said := violation.(string); violation != nil && !said {
			violation = fmt.Sprintf("%v\n%s", violation, debug.Stack())
		}
		if violation != nil {
			err = fmt.Errorf("go test -run TestFriendsHistories -parties 1 -seed %d: %s: %v\n%s",
				seed, p.subject.kind.Name(), violation, strings.Join(p.story, "\n"))
		}
	}()

	p.gather()
	steps := partySteps
	if seed%longEvery == 0 {
		steps *= 4
	}

	for range steps {
		p.step()
	}

	p.steady = true
	if r.IntN(2) == 0 {
		p.picnic()
	}

	p.finish()
	return p, nil
}

func TestFriendsHistories(t *testing.T) {
	t.Parallel()

	var next, changes, seen, varied, failures atomic.Uint64
	var workers sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		workers.Go(func() {
			subjects := slices.Concat(plain(), drafted())
			for n := next.Add(1); n <= *parties && failures.Load() < 64; n = next.Add(1) {
				p, err := playParty(*firstSeed+n-1, subjects, partyPlan{})
				if err != nil {
					failures.Add(1)
					_, verboseErr := playParty(*firstSeed+n-1, subjects, partyPlan{verbose: true})
					t.Error(cmp.Or(verboseErr, err))
				}

				changes.Add(uint64(len(p.events)))
				seen.Add(uint64(bits.OnesCount32(uint32(p.seen))))
				if p.varied {
					varied.Add(1)
				}
			}
		})
	}

	workers.Wait()
	t.Logf("%d histories with %d changes, of which another device showed %d before the silos had them; in %d, "+
		"a removal has missed a change that was given up, or hit one that was signed twice",
		*parties, changes.Load(), seen.Load(), varied.Load())
}

// These histories are rare. They stay the same only while the simulator draws the same numbers.
func TestRareHistoriesOfFriends(t *testing.T) {
	t.Parallel()
	for name, seed := range map[string]uint64{
		"sharing ends while a statement waits for the cut":           9253,
		"a change is signed while a statement waits for the cut":     17408,
		"a refused group begins with a change that was signed twice": 47715,
		"a peer's group has a key that the silo has only named":      8981,
	} {
		if _, err := playParty(seed, slices.Concat(plain(), drafted()), partyPlan{verbose: true}); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestFriendsChecksAreNeeded(t *testing.T) {
	t.Parallel()

	mutations.Need(t)
	checks := [len(friend.Faults{})]struct{ name, device, silo string }{
		friend.CertificateSignature:    {"the signature of a certificate", "forgery", "forgery"},
		friend.CertificateExpiry:       {"the end of a certificate", "forgery", "forgery"},
		friend.CertificateRevocation:   {"the revocation of a certificate", "forgery", "forgery"},
		friend.GrantSignature:          {"the signature of a grant", "forgery", "forgery"},
		friend.GrantHolder:             {"the holder of a grant", "forgery", "forgery"},
		friend.GrantScope:              {"the scope of a grant", "without a grant", "forgery"},
		friend.GrantWrite:              {"the right to write", "forgery", "forgery"},
		friend.GrantExpiry:             {"the end of a grant", "without a grant", "forgery"},
		friend.GrantOfRevokedPrincipal: {"the revocation of a grant's principal", "forgery", "forgery"},
		friend.GrantOfRevokedVariable:  {"the revocation of a grant's variable", "without a grant", ""},
		friend.UnitSignature:           {"the signature of a change", "forgery", "forgery"},
		friend.UnitNeeds:               {"what a change needs", "without what", "before"},
		friend.UnitAdmission:           {"what a change has observed", "forgery", ""},
		friend.StatementSignature:      {"the signature of a statement", "forgery", ""},
		friend.StatementHash:           {"the state of a statement", "forgery", ""},
		friend.StatementOrder:          {"the order of statements", "a statement of", ""},
		friend.BulletinSignature:       {"the signature of a bulletin", "bulletin", ""},
		friend.BulletinOrder:           {"the order of bulletins", "bulletin", ""},
		friend.HelloKey:                {"who says hello", "without a grant", ""},
		friend.HelloNames:              {"who may know a name", "without a grant", ""},
		friend.StatementCut:            {"what comes while it reads", "", "has lost"},
		friend.StatementTies:           {"the ties of a statement", "of the group", ""},
		friend.PeerBase:                {"that a peer's base is unsigned", "a statement of", ""},
		friend.LooseBase:               {"that its base has moved", "a statement of", ""},
		friend.UnitReach:               {}, // see TestAFriendCannotRemoveWhatAThirdAddsLater
		friend.ReadGrant:               {"the right to read", "without a grant", ""},
	}

	caught := func(name, says string, plan partyPlan) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			subjects := plain()[:1]
			plan.dishonest = true
			plan.stormy = true

			for seed := range uint64(1_000) {
				if _, err := playParty(seed, subjects, plan); err != nil && strings.Contains(strings.SplitN(err.Error(), "\n", 2)[0], says) {
					t.Logf("caught by history %d", seed)
					return
				}
			}

			t.Fatal("no history has noticed it")
		})
	}

	for check, c := range checks {
		var off friend.Faults
		off[check] = true
		if c.device != "" {
			caught("a device ignores "+c.name, c.device, partyPlan{devices: off})
		}
		if c.silo != "" {
			caught("a silo ignores "+c.name, c.silo, partyPlan{silo: off})
		}
	}
}
