package org

import (
	"context"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/grains/rules"
)

// Rules returns the permissions of users. The server denies everything else.
func Rules() []rules.Rule {
	member, admin := Has(Admin, Staff), Has(Admin)
	return []rules.Rule{
		rules.Read(Members, member),
		rules.Read(Invitations, admin),
		rules.Read(Memberships, rules.Owner),
		rules.Read(Profiles, rules.Owner),
		rules.Read(Profiles, colleague),
		rules.Call(GetAccount, Account.Refresh, rules.Owner),
		rules.Call(GetAccount, Account.Found, rules.Owner),
		rules.Call(GetAccount, Account.Accept, rules.Owner),
		rules.Call(GetAccount, Account.Delete, rules.Owner),
		rules.Call(GetOrg, Org.Invite, admin),
		rules.Call(GetOrg, Org.Withdraw, admin),
		rules.Call(GetOrg, Org.SetRole, admin),
		rules.Call(GetOrg, Org.Remove, admin),
		rules.CallWith(GetOrg, Org.Remove, member, oneself),
	}
}

func oneself(_ context.Context, r rules.Request[string], principal string) (bool, error) {
	return principal == r.Principal, nil
}

// Has allows users who have one of the roles in the organisation whose id is the first part of the key.
func Has(roles ...Role) rules.Who[string] {
	return func(ctx context.Context, r rules.Request[string]) (bool, error) {
		org, _, _ := strings.Cut(r.Key, "/")
		role, _, err := Members.At(r, org).Get(ctx, r.Principal)
		return slices.Contains(roles, role), err
	}
}

// colleague allows users who share an organisation with the principal that is the key.
func colleague(ctx context.Context, r rules.Request[string]) (bool, error) {
	orgs, err := Memberships.At(r, r.Principal).All(ctx)
	if err != nil {
		return false, err
	}

	for org := range orgs {
		if _, isMember, err := Members.At(r, org).Get(ctx, r.Key); err != nil || isMember {
			return isMember, err
		}
	}

	return false, nil
}
