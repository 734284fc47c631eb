package logintest

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
)

// Vendor is an identity provider whose documented or reported behaviour a [Provider] can imitate. No imitation has been compared with the
// real service. Each assumes the settings at the provider that docs/security.md lists.
type Vendor string

const (
	// Google requires a client secret, and refuses offline_access and prompt=login. It returns a refresh token only for
	// access_type=offline with prompt=consent, as for a returning user. It has no roles, no auth_time and no logout endpoint. Its
	// renewed tokens have no name. The revocation of one refresh token ends all refresh tokens that the user has for the client.
	Google Vendor = "Google"
	// Cognito refuses offline_access, and its logout endpoint requires logout_uri. Groups are in cognito:groups, and there are
	// no roles.
	Cognito Vendor = "Cognito"
	// Auth0 has the roles in [Auth0Roles]. After [Provider.RequireSignIn] it answers mfa_required, with status 403.
	Auth0 Vendor = "Auth0"
	// Keycloak has the roles in resource_access.CLIENT.roles, and the groups as realm roles in realm_access.roles.
	// It returns a refresh token for any scope. Those for offline_access outlast [Provider.EndSessions].
	Keycloak Vendor = "Keycloak"
	// Entra has xms_edov in place of email_verified, and a different subject for each client. It omits the claim groups above
	// 200 groups. It refuses prompt=consent, as a tenant does in which only administrators may consent. It requires the header
	// Origin from a public client, and refuses it together with a secret. Its token endpoint sets iat and nbf five minutes
	// into the past, and its expires_in is that of the access token, which outlasts the ID token.
	Entra Vendor = "Entra"
	// Zitadel has the roles as the keys of the object urn:zitadel:iam:org:project:roles, and adds its project to the audience.
	Zitadel Vendor = "Zitadel"
)

// Auth0Roles is the claim in which the imitation of [Auth0] has the roles. At the real service, your Action chooses the name.
const Auth0Roles = "https://app.example/roles"

var vendors = []Vendor{"", Google, Cognito, Auth0, Keycloak, Entra, Zitadel}

func (v Vendor) scopes() []string {
	if v == Google || v == Cognito {
		return []string{"openid", "profile", "email"}
	}
	return []string{"openid", "profile", "email", "offline_access"}
}

// logoutParam names the parameter that has the address to return to after a logout. It is empty without a logout endpoint.
func (v Vendor) logoutParam() string {
	switch v {
	case "", Google:
		return ""
	case Cognito:
		return "logout_uri"
	}

	return "post_logout_redirect_uri"
}

func hasWord(query url.Values, name, word string) bool {
	return slices.Contains(strings.Fields(query.Get(name)), word)
}

// authorizationError returns the error code for an authorization request, or "".
func (v Vendor) authorizationError(query url.Values) string {
	switch {
	case !slices.Contains(v.scopes(), "offline_access") && hasWord(query, "scope", "offline_access"):
		return "invalid_scope"
	case v == Google && hasWord(query, "prompt", "login"):
		return "invalid_request"
	case v == Entra && hasWord(query, "prompt", "consent"):
		return "access_denied"
	}

	return ""
}

// issuesRefreshToken reports whether an authorization request leads to a refresh token.
func (v Vendor) issuesRefreshToken(query url.Values) bool {
	switch v {
	case Google:
		return query.Get("access_type") == "offline" && hasWord(query, "prompt", "consent")
	case Auth0, Entra, Zitadel:
		return hasWord(query, "scope", "offline_access")
	}

	return true
}

// signInError returns the response to a refresh token whose user must sign in again.
func (v Vendor) signInError() (status int, code string) {
	switch v {
	case Auth0:
		return http.StatusForbidden, "mfa_required"
	case Entra:
		return http.StatusBadRequest, "interaction_required"
	}

	return http.StatusBadRequest, "invalid_grant"
}

// accessTokenTime returns the field expires_in of a token response. Entra's access tokens last 75 minutes on average.
func (v Vendor) accessTokenTime(idTokenTime time.Duration) time.Duration {
	if v == Entra {
		return idTokenTime * 5 / 4
	}
	return idTokenTime
}

// adjustIssued makes the changes that only the ID tokens of the token endpoint have.
func (v Vendor) adjustIssued(claims map[string]any, isRenewal bool) {
	if v == Google && isRenewal {
		delete(claims, "name")
	}

	if v == Entra {
		backdated := time.Now().Add(-5 * time.Minute).Unix()
		claims["iat"] = backdated
		claims["nbf"] = backdated
	}
}

// subject returns the claim sub.
func (v Vendor) subject(client string, u User) string {
	subject := cmp.Or(u.Subject, u.Name)
	if v == Entra {
		return fmt.Sprintf("%x", sha256.Sum256([]byte(client+" "+subject)))
	}
	return subject
}

// addClaims adds roles and groups to the standard claims of an ID token, and makes the vendor's other changes.
func (v Vendor) addClaims(claims map[string]any, client string, u User) {
	add := func(name string, list []string, value any) {
		if len(list) > 0 {
			claims[name] = value
		}
	}

	switch v {
	case Google:
		claims["azp"] = client
		delete(claims, "auth_time")
	case Cognito:
		claims["token_use"], claims["cognito:username"] = "id", claims["sub"]
		add("cognito:groups", u.Groups, u.Groups)
	case Auth0:
		add(Auth0Roles, u.Roles, u.Roles)
	case Keycloak:
		claims["typ"], claims["azp"] = "ID", client
		add("realm_access", u.Groups, map[string]any{"roles": u.Groups})
		claims["resource_access"] = map[string]any{
			"account": map[string]any{"roles": []string{"manage-account"}}, client: map[string]any{"roles": u.Roles},
		}
	case Entra:
		if u.Email != "" {
			claims["xms_edov"] = !u.Unverified
		}

		delete(claims, "email_verified")
		add("roles", u.Roles, u.Roles)
		if len(u.Groups) > 200 {
			claims["_claim_names"] = map[string]string{"groups": "src1"}
		} else {
			add("groups", u.Groups, u.Groups)
		}
	case Zitadel:
		roles := map[string]any{}
		for _, role := range u.Roles {
			roles[role] = map[string]string{"1001": "org.example"}
		}

		claims["aud"], claims["azp"] = []string{client, "2002"}, client
		add("urn:zitadel:iam:org:project:roles", u.Roles, roles)
	default:
		claims["roles"] = u.Roles
		add("groups", u.Groups, u.Groups)
	}
}
