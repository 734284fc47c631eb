package login

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/internal/logins"
	"github.com/martinelli-go/martinelli/grains"
)

// object is a JSON object. A struct would also take members whose names differ in case, which users may be able to set.
type object map[string]json.RawMessage

// text returns a member, or "" if it is no text.
func (o object) text(name string) (text string) {
	_ = json.Unmarshal(o[name], &text)
	return text
}

// seconds returns a member that is a time, or 0.
func (o object) seconds(name string) int64 {
	var seconds float64
	_ = json.Unmarshal(o[name], &seconds)
	return int64(seconds)
}

// at returns a member, or nil. A name that the object lacks is a path with dots: some providers name claims by URLs.
func (o object) at(path string) json.RawMessage {
	if member, ok := o[path]; ok {
		return member
	}
	first, rest, _ := strings.Cut(path, ".")
	var inner object
	if json.Unmarshal(o[first], &inner) != nil {
		return nil
	}
	return inner.at(rest)
}

// claimsOf returns what rules and grains learn of a verified token.
func claimsOf(all object, rolesClaim string) (*grains.Claims, error) {
	c := grains.Claims{Name: cmp.Or(all.text("name"), all.text("preferred_username"))}
	if string(all["email_verified"]) == "true" || all.text("email_verified") == "true" { // Some providers send a text.
		c.Email = all.text("email")
	}
	if roles := all.at(rolesClaim); roles != nil && json.Unmarshal(roles, &c.Roles) != nil {
		c.Roles = make([]string, 1)
		if json.Unmarshal(roles, &c.Roles[0]) != nil {
			return nil, fmt.Errorf("the claim %q of the token is no list of texts. Change it at the provider, or set another RolesClaim", rolesClaim)
		}
	}
	return logins.Checked(c)
}
