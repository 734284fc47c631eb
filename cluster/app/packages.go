package app

import (
	"slices"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/rules"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// Package is one Go package of an application:
//
//	app.Package{Grains: list.Grains(), Rules: list.Rules()}
//
// The silo hosts the grains and applies the rules. The API serves each kind that one of these rules is about, and the rules
// decide what callers may do with it. A kind without such a rule is not served, unless Config.Serve names it.
type Package struct {
	Grains []grains.Kind
	Rules  []rules.Rule
}

// withPackages returns the Config with its Packages added to its other fields.
func (c Config) withPackages() Config {
	var kindsWithRules []string
	for _, p := range c.Packages {
		c.Silo.Grains, c.Silo.Rules = slices.Concat(c.Silo.Grains, p.Grains), slices.Concat(c.Silo.Rules, p.Rules)
		kindsWithRules = append(kindsWithRules, rules.Kinds(p.Rules)...)
	}

	if len(kindsWithRules) == 0 {
		return c
	}

	c.Serve = slices.Clone(c.Serve)
	servable := transcode.Of(c.Silo.Grains) // the kinds that can be converted to and from JSON
	for _, k := range c.Silo.Grains {
		if slices.Contains(kindsWithRules, k.Name()) && (k.Files() != nil || servable.Kind(k.Name()) != nil) {
			c.Serve = append(c.Serve, k.Name())
		}
	}

	return c
}
