// The resource for every kind of object: its schema, and how it is read, created, updated and
// imported. Planning is in plan.go, and deletion in deletion.go.
package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/types"
)

// importedKey is in a VM's private state from its import until its first update.
const importedKey = "imported"

type objectResource struct {
	*kind
	*blixard
}

var (
	_ resource.ResourceWithValidateConfig = (*objectResource)(nil)
	_ resource.ResourceWithModifyPlan     = (*objectResource)(nil)
	_ resource.ResourceWithImportState    = (*objectResource)(nil)
)

func (r *objectResource) Metadata(_ context.Context, _ resource.MetadataRequest, out *resource.MetadataResponse) {
	out.TypeName = "blixard_" + r.Noun
}

func (r *objectResource) Schema(_ context.Context, _ resource.SchemaRequest, out *resource.SchemaResponse) {
	out.Schema = schema.Schema{Description: r.Description, Attributes: map[string]schema.Attribute{}}
	for name, a := range r.Attributes {
		out.Schema.Attributes[name] = a.ofResource()
	}
}

func (a attribute) ofResource() schema.Attribute {
	optional := !a.Required && !a.Computed
	switch a.Type {
	case "boolean":
		return schema.BoolAttribute{Optional: true, Description: a.Description}
	case "list":
		return schema.ListAttribute{Optional: true, Sensitive: a.Secret, Description: a.Description,
			ElementType: types.StringType}
	case "map":
		return schema.MapAttribute{Optional: true, Sensitive: a.Secret, Description: a.Description,
			ElementType: types.StringType}
	}
	return schema.StringAttribute{Required: a.Required, Optional: optional, Computed: a.Computed,
		Sensitive: a.Secret || a.Sensitive, Description: a.Description}
}

// ValidateConfig refuses the names that a stack would take for several objects, or for another one.
func (r *objectResource) ValidateConfig(_ context.Context, in resource.ValidateConfigRequest, out *resource.ValidateConfigResponse) {
	name := text(decodeObject(in.Config.Raw), "name")
	isGroup := r.Noun == "grant" && strings.Contains(name, ":")
	if !isGroup && (strings.ContainsAny(name, "{/") || name != strings.ToLower(name)) {
		out.Diagnostics.AddAttributeError(path.Root("name"), "a name cannot have braces, a slash or capital letters",
			"Use count or for_each for several objects, and the attribute tenant for the tenant.")
	}
}

// compute sets a VM's id and address, unless the plan has promised their values.
func (r *objectResource) compute(ctx context.Context, o object) error {
	if r.Noun != "vm" {
		return nil
	}
	shown, err := r.show(ctx, o)
	if o["id"] == unknown && err == nil {
		o["id"] = fmt.Sprintf("%s#%.0f", o["name"], shown.ID)
	}
	if o["address"] == unknown {
		o["address"] = shown.address()
	}
	return err
}

// Read keeps the user's spelling of every value that the cluster finds equal. It records no drift
// that only a new object could undo, so that a fixed attribute differs from the state only by an edit.
func (r *objectResource) Read(ctx context.Context, in resource.ReadRequest, out *resource.ReadResponse) {
	state := decodeObject(in.State.Raw)
	found, err := r.compare(ctx, withoutUserData(state))
	if report(&out.Diagnostics, err) {
		return
	}
	id, address := state["id"], state["address"]
	if found.Action == "create" {
		r.noteAddress(state, address, nil)
		if !report(&out.Diagnostics, r.checkNotRenamed(ctx, state)) {
			out.State.RemoveResource(ctx)
		}
		return
	}
	for _, s := range found.Settings {
		if a := r.Attributes[s.Key]; !found.cannotRevert(a) {
			state[s.Key] = a.fromTexts(s.Old)
		} else if !a.Secret { // the trash erases secrets, and nothing can put them back
			out.Diagnostics.AddWarning(
				fmt.Sprintf("%s: %s is %q in the cluster", r.label(state), s.Key, strings.Join(s.Old, ", ")),
				"It was changed outside Terraform, and stays so. Put this value into the configuration.")
		}
	}
	state["id"], state["address"] = unknown, unknown
	if report(&out.Diagnostics, r.compute(ctx, state)) {
		return
	}
	if r.noteAddress(state, address, state["address"]); id != nil && id != state["id"] {
		out.Diagnostics.AddWarning(r.label(state)+" was created again outside Terraform",
			"Terraform now manages the new VM. If it should not, remove the resource from the state.")
	}
	out.State.Raw = encode(in.State.Raw.Type(), state)
}

func (r *objectResource) noteAddress(o object, before, now any) {
	if before != nil && before != now {
		r.notes.lostAddresses.Store(before, r.label(o))
	}
}

// checkNotRenamed keeps a VM that has another name now from being forgotten, and losing its disks
// to a new one.
func (r *objectResource) checkNotRenamed(ctx context.Context, o object) error {
	if r.Noun != "vm" {
		return nil
	}
	all, err := r.api.list(ctx, "vm", "vms", object{"tenant": tenantOf(o), "fields": "id,name"})
	for _, item := range all {
		vm, _ := item.(object)
		if vm["name"] != o["name"] && fmt.Sprintf("%s#%.0f", o["name"], vm["id"]) == o["id"] {
			return refusal("Give it its name back, or remove it from the state and import it.",
				"%s was renamed to %s", r.label(o), vm["name"])
		}
	}
	return err
}

// Create records an object whose creation has failed, if it may exist. Terraform then replaces it.
func (r *objectResource) Create(ctx context.Context, in resource.CreateRequest, out *resource.CreateResponse) {
	next := decodeObject(in.Plan.Raw)
	// Without this check, a request that never arrives could leave another's object in the state.
	found, err := r.compare(ctx, next)
	if err == nil && found.Action != "create" {
		err = refusal("Import it, or choose another name.", "%s exists already", r.label(next))
	}
	if report(&out.Diagnostics, err) {
		return
	}
	if err = r.create(ctx, next, &out.Diagnostics); report(&out.Diagnostics, err) {
		ctx = context.WithoutCancel(ctx) // the user may have pressed Ctrl-C
		if found, _ = r.compare(ctx, next); found.Action == "create" || codeOf(err) == "already_exists" {
			return
		}
	}
	// An error would taint a sound VM, and the next refresh fills in what is missing.
	if unread := r.compute(ctx, next); unread != nil && err == nil {
		out.Diagnostics.AddWarning(describe(unread))
	}
	out.State.Raw = encode(in.Plan.Raw.Type(), next)
}

// create gives a replaced VM its disks before it boots.
func (r *objectResource) create(ctx context.Context, o object, warnings *diag.Diagnostics) error {
	first, disks := maps.Clone(o), r.takeDisks(&r.disks.detached, o)
	if len(disks) > 0 {
		first["state"] = "stopped"
	}
	parameters := object{"document": r.document(first), "create_only": true}
	err := r.withRoom(ctx, o, func() error { return r.api.postOnce(ctx, "apply", rand.Text(), parameters, nil) })
	if err != nil || len(disks) == 0 {
		return err
	}
	for _, disk := range disks {
		if err := r.reattach(ctx, disk, text(o, "name")); err != nil {
			warnings.AddWarning(describe(err))
		}
	}
	if first["state"] = o["state"]; o["state"] == "any" {
		first["state"] = "running" // as it is after any other creation
	}
	return r.withRoom(ctx, o, func() error { return r.apply(ctx, first) })
}

func (r *objectResource) Update(ctx context.Context, in resource.UpdateRequest, out *resource.UpdateResponse) {
	prior, next := decodeObject(in.State.Raw), decodeObject(in.Plan.Raw)
	imported, _ := in.Private.GetKey(ctx, importedKey)
	if report(&out.Diagnostics, r.update(ctx, prior, next, imported != nil)) ||
		report(&out.Diagnostics, r.compute(ctx, next)) {
		return
	}
	out.State.Raw = encode(in.Plan.Raw.Type(), next)
	out.Diagnostics.Append(out.Private.SetKey(ctx, importedKey, nil)...)
}

func (r *objectResource) update(ctx context.Context, prior, next object, isImported bool) error {
	if r.Noun == "disk" { // its own configuration now says where it belongs
		r.disks.detached.Delete(idOf(next))
	}
	declared, found, err := r.reconcile(ctx, prior, next, isImported)
	switch {
	case err != nil:
		return err
	case found.Action == "create":
		return refusal("Plan again to create it.", "%s no longer exists", r.label(next))
	case r.Noun == "policy" && differs(prior, next, "secrets") && next["secrets"] != nil && !found.has("to"):
		// The cluster cannot compare these, so `apply` sends them only with a new target.
		parameters := object{"name": next["name"], "to": next["to"], "secrets": next["secrets"], "timeout": "2m"}
		if err := r.api.post(ctx, "policy/set", parameters, nil); err != nil {
			return err
		}
	case r.Noun == "vm" && len(found.Settings) == 0 && next["allow_restart"] != true:
		return nil // `apply` would fail for an unhealthy VM, which must not block delete_data
	}
	return r.apply(ctx, declared)
}

// ImportState takes NAME, or TENANT/NAME for the kinds whose names are per tenant.
func (r *objectResource) ImportState(ctx context.Context, in resource.ImportStateRequest, out *resource.ImportStateResponse) {
	named := object{"name": in.ID}
	if tenant, name, ok := strings.Cut(in.ID, "/"); ok && r.PerTenant {
		named = object{"name": name, "tenant": tenant}
	}
	var tenant string
	if r.PerTenant {
		tenant = tenantOf(named)
	}
	state, err := r.exportFrom(ctx, named, tenant)
	if report(&out.Diagnostics, err) {
		return
	}
	if r.Noun == "image" && state["url"] == nil {
		out.Diagnostics.AddError("the URL of "+r.label(state)+" is not known", "Use the data source blixard_image.")
		return
	}
	out.State.Raw = encode(out.State.Raw.Type(), state)
	if r.Noun == "vm" {
		out.Diagnostics.Append(out.Private.SetKey(ctx, importedKey, []byte("true"))...)
	}
}
