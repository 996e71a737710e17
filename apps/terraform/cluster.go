// What a resource asks the cluster about its object.
package main

import (
	"context"
	"maps"
	"slices"
)

// change is the difference between a declared object and the cluster's. It is empty if they match.
type change struct {
	Action      string // "create" if the object is missing; "replace" if it cannot be changed in place
	Name        string
	Settings    []setting
	DeletesData bool `json:"deletes_data"` // the trash could not keep a replaced VM beside the new one

	consequences []string
}

// dryRun is the result of `diff`, or of another dry run, with what would be stopped or destroyed.
type dryRun struct {
	Changes      []change
	consequences []string
}

type setting struct {
	Key          string
	Old          []string // the cluster's values; empty for the default, and for a secret
	NeedsRestart string   `json:"needs_restart"`
}

func (c change) has(key string) bool {
	return slices.ContainsFunc(c.Settings, func(s setting) bool { return s.Key == key })
}

// cannotRevert returns whether only a new object could undo such a difference.
func (c change) cannotRevert(a attribute) bool {
	return a.Fixed || (a.OnlyGrows && c.Action == "replace")
}

func (r *objectResource) diff(ctx context.Context, o, parameters object) (change, error) {
	var plan dryRun
	parameters["document"] = r.document(o)
	if err := r.api.post(ctx, "diff", parameters, &plan); err != nil || len(plan.Changes) == 0 {
		return change{}, err
	}
	plan.Changes[0].consequences = plan.consequences
	return plan.Changes[0], nil
}

// compare is the only request that may be trusted to say that an object is missing. The others also
// say so to a token that cannot see it.
func (r *objectResource) compare(ctx context.Context, o object) (change, error) {
	return r.diff(ctx, o, object{"compare": true})
}

// apply never sends `replace` or `prune`, so it cannot delete anything.
func (r *objectResource) apply(ctx context.Context, o object) error {
	return r.api.post(ctx, "apply", object{"document": r.document(o), "restart": o["allow_restart"] == true}, nil)
}

// withSecretsCleared returns `next` with "" for each removed secret, because an omitted one stays.
func (k *kind) withSecretsCleared(prior, next object) object {
	out := maps.Clone(next)
	for name, a := range k.Attributes {
		pairs, isMap := next[name].(object)
		if a.Secret && prior[name] != nil && (next[name] == nil || (isMap && len(pairs) == 0)) {
			out[name] = ""
		}
	}
	return out
}

// withoutUserData is for user data that has not been edited. If the VM lacks it, as after the trash,
// the cluster would take it for new data, and might refuse it. An omitted secret stays as it is.
func withoutUserData(o object) object {
	out := maps.Clone(o)
	delete(out, "user_data")
	return out
}

// reconcile returns the declaration that takes the object from `prior` to `next`, and its effect. An
// attribute that was not edited keeps the cluster's value if only a new object could get the
// configured one. A fixed secret does not count as edited after an import, which cannot read it.
func (r *objectResource) reconcile(ctx context.Context, prior, next object, isImported bool) (object, change, error) {
	declared := r.withSecretsCleared(prior, next)
	if !differs(prior, next, "user_data") || isImported {
		declared = withoutUserData(declared)
	}
	found, err := r.compare(ctx, declared)
	if err != nil || found.Action == "create" {
		return declared, found, err
	}
	hasKept := false
	for _, s := range found.Settings {
		a := r.Attributes[s.Key]
		if found.cannotRevert(a) && (!differs(prior, next, s.Key) || (isImported && a.Secret)) {
			declared[s.Key], hasKept = a.fromTexts(s.Old), true
		}
	}
	if hasKept {
		found, err = r.compare(ctx, declared)
	}
	return declared, found, err
}

// export returns `o` with the keys that the cluster's object has, except its secrets.
func (r *objectResource) export(ctx context.Context, o object) (object, error) {
	return r.exportFrom(ctx, o, text(r.parameters(o), "tenant"))
}

// exportFrom looks in that tenant. Without one, the cluster finds an image or a policy by its name.
func (r *objectResource) exportFrom(ctx context.Context, o object, tenant string) (object, error) {
	query := queryOf(object{"object": r.Noun + "/" + text(o, "name"), "format": "json"})
	if tenant != "" {
		query.Set("tenant", tenant)
	}
	var exported struct{ Text string }
	if err := r.api.get(ctx, "export", query, &exported); err != nil {
		return nil, err
	}
	keys, err := r.fromDocument(exported.Text, o)
	out := maps.Clone(o)
	maps.Copy(out, keys)
	return out, err
}

// status has the parts of `vm show` and `disk show` that the provider uses.
type status struct {
	ID        any // a VM's is a number
	Protected bool
	VM        string
	Disks     []struct{ Name string }
	NICs      []struct{ Address string }
	NextStart *status `json:"next_start"`
}

// address prefers the one for the next start, so that it changes with the edit, and not later.
func (s status) address() any {
	if s.NextStart != nil && len(s.NextStart.NICs) > 0 {
		return s.NextStart.address()
	}
	if len(s.NICs) == 0 || s.NICs[0].Address == "" {
		return nil
	}
	return s.NICs[0].Address
}

func (r *objectResource) show(ctx context.Context, o object) (shown status, err error) {
	err = r.api.get(ctx, r.Noun+"/show", queryOf(r.parameters(o)), &shown)
	return shown, err
}
