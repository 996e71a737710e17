// Checks that a VM is not deleted for a successor that cannot be created, or that needs its space
// in the trash. Terraform deletes first, so only the plan can prevent that.
package main

import (
	"context"
	"fmt"
	"slices"
	"sync"
)

// planNotes is what resources tell those that depend on them, which Terraform plans later.
type planNotes struct {
	prepared      sync.Map // the names of the new objects, and of the quotas and networks that change
	lostAddresses sync.Map // those that VMs have lost outside Terraform, each with the VM's label
	trialTurn     sync.Mutex
	successors    []object // of the VMs that the plan replaces; they compete for quotas and space
}

// mayResolve returns whether the error names an object that the plan changes.
func (n *planNotes) mayResolve(err error) bool {
	return slices.ContainsFunc(refusalIn(err).Names, func(name string) bool {
		_, isPrepared := n.prepared.Load(name)
		return isPrepared
	})
}

// referringKeys name other objects, which the plan may have yet to create, or depend on those.
func (k *kind) referringKeys() []string {
	keys := []string{"tenant"}
	for key, one := range k.Attributes {
		if one.Refers {
			keys = append(keys, key)
		}
	}
	return keys
}

func (p *planner) checkSuccessor(ctx context.Context, next object) error {
	p.notes.trialTurn.Lock()
	defer p.notes.trialTurn.Unlock()
	isTried, evicted, err := p.tryInPlace(ctx, next)
	if tenantOf(p.prior) != tenantOf(next) { // the old VM may still have an address, a port or the room
		_, err = p.diff(ctx, next, object{})
		err = ignoring(err, "already_exists", "unplaceable")
	}
	isGuess := slices.ContainsFunc(p.referringKeys(), func(key string) bool { return p.next[key] == unknown })
	if err != nil && (isGuess || p.notes.mayResolve(err)) {
		p.out.Diagnostics.AddWarning(p.label(p.prior)+" may be deleted without a replacement",
			"Another change of this plan must first resolve this: "+err.Error())
		err = nil
	}
	if err == nil && !isTried { // the cluster names only the first obstacle
		for _, key := range p.referringKeys() {
			next[key] = p.prior[key]
		}
		if _, evicted, err = p.tryInPlace(ctx, next); err != nil &&
			(codeOf(err) == "not_found" || p.notes.mayResolve(err) || differs(p.prior, p.next, "tenant")) {
			p.out.Diagnostics.AddWarning("the trash may not keep "+p.label(p.prior), "Its room is unknown: "+err.Error())
			return nil
		}
	}
	if err != nil {
		summary, hint := describe(err)
		return refusal(hint+"\nIf another resource resolves this, refer to it, or apply it first.",
			"%s would be deleted without a replacement: %s", p.label(p.prior), summary)
	} else if evicted != nil {
		return refusal(deleteDataHint, "replacing %s would destroy its data, because the trash is short of room",
			p.label(evicted))
	}
	return nil
}

// tryInPlace has the cluster try the replacement, with the tenant's earlier ones. It replaces a VM
// only by one with the same name, in which a fixed key differs. `evicted` has not allowed its loss.
func (p *planner) tryInPlace(ctx context.Context, next object) (isTried bool, evicted object, err error) {
	o := p.withSecretsCleared(p.prior, next)
	o["name"], o["tenant"], o["delete_data"] = p.prior["name"], p.prior["tenant"], p.prior["delete_data"]
	if found, _ := p.compare(ctx, o); found.Action != "replace" {
		if o["backend"] == "process" || o["command"] != nil {
			return true, nil, nil // a process has no UUID, so its replacement cannot be forced
		}
		o["uuid"] = fmt.Sprintf("b11c5a4d-0000-4000-8000-%012d", len(p.notes.successors))
	}
	all, names := []object{}, []string{}
	for _, one := range append(p.notes.successors, o) {
		if tenantOf(one) == tenantOf(o) {
			all, names = append(all, one), append(names, tenantOf(o)+"/"+text(one, "name"))
		}
	}
	var plan struct{ Changes []change }
	err = p.api.post(ctx, "diff", object{"document": p.document(all...), "replace": names, "delete_data": true}, &plan)
	if err == nil {
		p.notes.successors = append(p.notes.successors, o)
	}
	for _, one := range all {
		if one["delete_data"] != true &&
			slices.ContainsFunc(plan.Changes, func(c change) bool { return c.DeletesData && c.Name == one["name"] }) {
			evicted = one
		}
	}
	return err == nil, evicted, err
}
