// Planning: decides between an update and a replacement, and shows early what would fail.
//
// An object is replaced only if an edit has changed its identity, or a fixed attribute to a value
// that the cluster says it cannot take. The cluster's dry run knows nothing of the plan's other
// resources, which may raise a quota or add an image first. Its refusals are therefore warnings,
// except where the object's state forbids the change, or a VM would be deleted for nothing.
package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource"
)

func (r *objectResource) ModifyPlan(ctx context.Context, in resource.ModifyPlanRequest, out *resource.ModifyPlanResponse) {
	p := planner{objectResource: r, out: out, isKnown: in.Config.Raw.IsFullyKnown(),
		prior: decodeObject(in.State.Raw), next: decodeObject(in.Plan.Raw)}
	imported, _ := in.Private.GetKey(ctx, importedKey)
	p.isImported = imported != nil
	if !in.Plan.Raw.Equal(in.State.Raw) && report(&out.Diagnostics, p.plan(ctx)) {
		return
	}
	if p.prior != nil {
		remains := p.next != nil && len(out.RequiresReplace) == 0
		report(&out.Diagnostics, r.usage.noteFate(r.label(p.prior), remains))
	}
}

func (p *planner) plan(ctx context.Context) error {
	if p.prior == nil || p.Noun == "network" || p.Noun == "quota" {
		p.notes.prepared.Store(text(p.next, "name"), true)
	}
	switch {
	case p.next == nil:
		return p.planDeletion(ctx)
	case p.prior == nil:
		return p.planCreation(ctx)
	}
	return p.planChange(ctx)
}

type planner struct {
	*objectResource
	prior, next object
	isKnown     bool // no attribute waits for another resource
	isImported  bool
	out         *resource.ModifyPlanResponse
}

// planDeletion fails before Terraform has deleted anything that depends on the object.
func (p *planner) planDeletion(ctx context.Context) error {
	if err := p.checkDeletion(ctx, p.prior); err != nil {
		return ignoring(err, "not_found", "permission_denied")
	}
	if err := p.checkUnused(ctx, p.prior); err != nil {
		return err
	}
	var tried dryRun
	parameters := p.parameters(p.prior)
	parameters["dry_run"] = true
	// A refusal, as of a disk that has yet to be detached, still has the command's own sentence.
	if err := p.api.post(ctx, p.DeletePath, parameters, &tried); codeOf(err) == "invalid_state" && p.Noun == "vm" {
		parameters["now"] = true // as deleteVM does
		_ = p.api.post(ctx, p.DeletePath, parameters, &tried)
	}
	p.warnOfConsequences("deleting", tried.consequences)
	return nil
}

// checkUnused is for an object that is deleted or replaced.
func (p *planner) checkUnused(ctx context.Context, o object) error {
	users := map[string][]string{"network": {"vm", "rule", "service"}, "image": {"vm"}}[p.Noun]
	parameters := p.parameters(o)
	parameters["dry_run"] = true
	if users == nil || codeOf(p.api.post(ctx, p.DeletePath, parameters, nil)) != "invalid_state" {
		return nil
	}
	return p.checkUsers(ctx, o, "deleted or replaced", users...)
}

func (p *planner) warnOfConsequences(doing string, sentences []string) {
	if len(sentences) > 0 {
		p.out.Diagnostics.AddWarning(doing+" "+p.label(p.prior)+" has consequences", strings.Join(sentences, "\n"))
	}
}

func (p *planner) planCreation(ctx context.Context) error {
	if !p.isKnown {
		return nil
	}
	// An existing object is no error yet: Terraform also asks for the second half of a replacement.
	found, err := p.compare(ctx, p.next)
	if found.Action == "create" {
		_, refused := p.tryOut(ctx, p.next, object{})
		p.warnOf(refused)
	} else if err == nil { // nothing else shows the replacement of a tainted resource
		return p.checkUnused(ctx, p.next)
	}
	return ignoring(err, "permission_denied") // the plan may also grant the role
}

func (p *planner) planChange(ctx context.Context) error {
	if names := p.certainReplacements(); len(names) > 0 {
		return p.planReplacement(ctx, names)
	}
	declared, found, err := p.reconcile(ctx, p.prior, p.known(), p.isImported)
	if err != nil && (p.isKnown || codeOf(err) != "invalid_argument") {
		return err
	}
	if found.Action != "replace" {
		p.keepComputed(ctx, found)
		return p.planUpdate(ctx, declared, found)
	}
	var fixed, all []string
	for _, s := range found.Settings {
		if all = append(all, s.Key); p.Attributes[s.Key].Fixed {
			fixed = append(fixed, s.Key)
		}
	}
	if len(fixed) == 0 {
		return refusal("A disk can only grow, and a VM cannot gain its own disk, or gain or lose its command. "+
			"To start afresh, taint the resource.",
			"%s: %s cannot be changed in place", p.label(p.prior), strings.Join(all, ", "))
	}
	return p.planReplacement(ctx, fixed)
}

// known returns the planned object, with the prior value for each unknown one.
func (p *planner) known() object {
	o := maps.Clone(p.next)
	for name, value := range o {
		if value == unknown {
			o[name] = p.prior[name]
		}
	}
	return o
}

// certainReplacements returns the attributes that need a new object whatever the cluster has. An
// unknown fixed one is among them, because an update cannot become a replacement later.
func (p *planner) certainReplacements() (names []string) {
	for name, a := range p.Attributes {
		if (name == "name" && differs(p.prior, p.next, name)) || (a.Fixed && p.next[name] == unknown) ||
			(name == "tenant" && p.PerTenant && tenantOf(p.prior) != tenantOf(p.next)) ||
			(name == "tenant" && p.owner(p.prior) != p.owner(p.next)) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

func (p *planner) planReplacement(ctx context.Context, names []string) error {
	if p.isImported {
		return refusal("Give these attributes the imported values, and apply that first.",
			"the configuration differs from the imported %s in %s", p.label(p.prior), strings.Join(names, ", "))
	}
	for address, vm := range p.notes.lostAddresses.Range {
		if slices.Contains(names, "user_data") && strings.Contains(text(p.prior, "user_data"), address.(string)) {
			return refusal("To keep the VM, add user_data to its ignore_changes. Otherwise, run `apply -refresh-only` first.",
				"%s would be replaced for its user_data, after %s has lost its address outside Terraform", p.label(p.prior), vm)
		}
	}
	for _, name := range names {
		p.out.RequiresReplace.Append(path.Root(name))
	}
	if p.next["delete_data"] != true { // this edit withdraws the consent
		p.prior["delete_data"] = nil
	}
	if err := p.planDeletion(ctx); err != nil {
		return err
	}
	next := p.known()
	if p.label(p.prior) != p.label(next) {
		if found, err := p.compare(ctx, next); err == nil && found.Action != "create" {
			return refusal("Choose another name, or delete that first.", "%s exists already", p.label(next))
		} else if err = ignoring(err, "permission_denied"); err != nil && p.isKnown {
			return err
		}
	}
	if p.Noun != "vm" || codeOf(p.tryDeletion(ctx, p.prior, "now")) == "permission_denied" {
		return nil // a viewer may be planning for an operator
	}
	return p.checkSuccessor(ctx, next)
}

func (p *planner) planUpdate(ctx context.Context, declared object, found change) error {
	if len(found.Settings) == 0 {
		return nil
	}
	mayRestart := p.next["allow_restart"] == true
	tried, err := p.tryOut(ctx, declared, object{"restart": mayRestart})
	if codeOf(err) == "invalid_state" && p.Noun == "vm" && p.isKnown {
		return err
	}
	// On a LAN, only some addresses may be in the way, and the plan may delete the VMs that have them.
	if codeOf(err) == "invalid_state" && p.Noun == "network" && found.has("subnet") && p.prior["bridge"] == nil {
		return p.checkUsers(ctx, p.prior, "given another subnet", "vm")
	}
	p.warnOf(err)
	p.warnOfConsequences("changing", tried.consequences)
	for _, s := range tried.Settings {
		if s.NeedsRestart != "no" {
			p.out.Diagnostics.Append(restartWarning(p.label(p.next), s, mayRestart))
		}
	}
	return nil
}

func restartWarning(label string, s setting, mayRestart bool) diag.Diagnostic {
	needs, detail := "needs", "The change waits for the VM's next start, unless you set allow_restart = true."
	if s.NeedsRestart == "maybe" {
		needs = "may need"
	}
	if mayRestart {
		detail = "The VM is restarted for it, because allow_restart is true."
	}
	summary := fmt.Sprintf("%s: %s %s a restart", label, s.Key, needs)
	return diag.NewAttributeWarningDiagnostic(path.Root(s.Key), summary, detail)
}

// keepComputed promises a VM's id and address, so that an update replaces nothing that uses them.
func (p *planner) keepComputed(ctx context.Context, found change) {
	if p.Noun != "vm" {
		return
	}
	keep := func(name string) {
		var value *string
		if s, ok := p.prior[name].(string); ok {
			value = &s
		}
		p.out.Diagnostics.Append(p.out.Plan.SetAttribute(ctx, path.Root(name), value)...)
	}
	keep("id")
	if !found.has("ip") && !found.has("network") && p.next["ip"] != unknown && p.next["network"] != unknown {
		keep("address")
	}
}

// tryOut has the cluster try the change. It leaves out what says nothing about the apply: what is
// missing may be in the same plan, and a viewer may be planning for an operator.
func (p *planner) tryOut(ctx context.Context, o, parameters object) (change, error) {
	tried, err := p.diff(ctx, o, parameters)
	return tried, ignoring(err, "not_found", "permission_denied")
}

func (p *planner) warnOf(err error) {
	if err != nil {
		summary, hint := describe(err)
		p.out.Diagnostics.AddWarning(summary, "The apply will fail, unless another of its changes resolves this.\n"+hint)
	}
}
