// Deletion, and the named disks of a VM that is deleted.
//
// Terraform deletes a disk before its VM, and attaches it only after a new VM has booted. Neither
// order suits a guest, so the resources leave notes for each other in a diskHandover. It lasts for
// one apply. If that is interrupted, disks remain that the notes would have attached or deleted.
package main

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/resource"
)

const (
	releaseTimeout = 15 * time.Second // for a guest to release a disk
	releasePoll    = 500 * time.Millisecond
	deleteDataHint = "To delete it anyway, first apply `delete_data = true` without other changes."
)

type objectID struct{ tenant, name string }

func idOf(o object) objectID { return objectID{tenantOf(o), text(o, "name")} }

// diskHandover has two maps from a disk's objectID to that of its VM, and the ids of deleted VMs.
type diskHandover struct {
	expendable sync.Map // the VM had delete_data, so a new VM of its tenant may take its space
	detached   sync.Map // the VM was deleted; a new VM with its name gets the disk
	held       sync.Map // the guest has not released the disk; it is deleted after the VM
}

// takeDisks removes the disks that are noted for the object, if it is a VM, and returns them.
func (r *objectResource) takeDisks(notes *sync.Map, o object) (disks []object) {
	for disk, vm := range notes.Range {
		if id := disk.(objectID); r.Noun == "vm" && vm == idOf(o) && notes.CompareAndDelete(id, vm) {
			disks = append(disks, object{"tenant": id.tenant, "name": id.name})
		}
	}
	return disks
}

func (r *objectResource) ofKind(noun string) *objectResource {
	at := slices.IndexFunc(generated.Resources, func(k *kind) bool { return k.Noun == noun })
	return &objectResource{generated.Resources[at], r.blixard}
}

// reattach leaves a disk alone that has been deleted or attached elsewhere in the meantime.
func (r *objectResource) reattach(ctx context.Context, disk object, vm string) error {
	declared, err := r.ofKind("disk").export(ctx, disk)
	if err != nil || declared["vm"] != nil {
		return ignoring(err, "not_found")
	}
	declared["vm"] = vm
	return r.ofKind("disk").apply(ctx, declared)
}

// checkDeletion refuses to delete what is protected, and to lose data without delete_data.
func (r *objectResource) checkDeletion(ctx context.Context, o object) error {
	if r.Noun == "vm" || r.Noun == "disk" {
		if shown, err := r.show(ctx, o); err != nil {
			return err
		} else if shown.Protected {
			return refusal("An admin of its tenant can first apply `protection = \"off\"`.",
				"%s is protected, so it cannot be deleted or replaced", r.label(o))
		}
	}
	if r.Noun == "vm" { // such as a suspended one with a named disk, whatever delete_data says
		if err := r.tryDeletion(ctx, o, "now"); err != nil {
			return err
		}
	}
	const loss = "deleting %s would destroy its data, because %s"
	switch {
	case o["delete_data"] == true:
	case r.Noun == "disk":
		return refusal(deleteDataHint, loss, r.label(o), "the trash takes only VMs")
	case r.Noun == "image":
		if stored, err := r.export(ctx, object{"name": o["name"]}); err != nil || stored["url"] != nil {
			return err
		}
		return refusal(deleteDataHint, loss, r.label(o), "the cluster does not know its URL")
	case r.Noun == "vm":
		if err := r.tryDeletion(ctx, o, "trash_only"); codeOf(err) != "invalid_state" { // the only new reason to refuse
			return err
		}
		return refusal(deleteDataHint, loss, r.label(o), "the trash is off or short of room")
	}
	return nil
}

func (r *objectResource) tryDeletion(ctx context.Context, vm object, flag string) error {
	return r.api.post(ctx, r.DeletePath,
		object{"name": vm["name"], "tenant": tenantOf(vm), "dry_run": true, flag: true}, nil)
}

func (r *objectResource) Delete(ctx context.Context, in resource.DeleteRequest, out *resource.DeleteResponse) {
	prior := decodeObject(in.State.Raw)
	if found, err := r.compare(ctx, withoutUserData(prior)); report(&out.Diagnostics, err) || found.Action == "create" {
		return
	}
	// The plan has not checked a tainted resource, and the cluster may have changed since.
	err := r.checkDeletion(ctx, prior)
	switch {
	case err != nil:
	case r.Noun == "vm":
		err = r.deleteVM(ctx, prior)
	case r.Noun == "disk":
		err = r.deleteDisk(ctx, prior, &out.Diagnostics)
	default:
		err = r.api.post(ctx, r.DeletePath, r.parameters(prior), nil)
	}
	report(&out.Diagnostics, ignoring(err, "not_found"))
}

func (r *objectResource) deleteVM(ctx context.Context, vm object) error {
	shown, err := r.show(ctx, vm)
	if err != nil {
		return err
	}
	parameters := r.parameters(vm)
	parameters["trash_only"], parameters["wait"] = vm["delete_data"] != true, "deleted"
	err = r.api.post(ctx, r.DeletePath, parameters, nil)
	if vm["delete_data"] == true && codeOf(err) == "invalid_state" { // the trash cannot keep it
		parameters["now"] = true
		err = r.api.post(ctx, r.DeletePath, parameters, nil)
	} else if vm["delete_data"] == true && err == nil {
		r.disks.expendable.Store(idOf(vm), shown.ID)
	}
	if ignoring(err, "not_found") != nil {
		return err
	}
	for _, disk := range shown.Disks {
		if disk.Name != "" {
			r.disks.detached.Store(objectID{tenantOf(vm), disk.Name}, idOf(vm))
		}
	}
	disks := r.ofKind("disk")
	for _, disk := range r.takeDisks(&r.disks.held, vm) {
		r.disks.detached.Delete(idOf(disk))
		if err := ignoring(r.api.post(ctx, disks.DeletePath, disks.parameters(disk), nil), "not_found"); err != nil {
			return fmt.Errorf("%s remains: %w", disks.label(disk), err)
		}
	}
	return nil
}

// withRoom repeats a request that finds no room, which the trash may have. Each time, it purges one
// expendable VM, and first the one that has the name of the new VM.
func (r *objectResource) withRoom(ctx context.Context, o object, request func() error) error {
	candidates := []objectID{idOf(o)}
	for vm := range r.disks.expendable.Range {
		if id := vm.(objectID); id.tenant == tenantOf(o) {
			candidates = append(candidates, id)
		}
	}
	err := request()
	for _, vm := range candidates {
		if codeOf(err) != "unplaceable" {
			break
		}
		if id, ok := r.disks.expendable.LoadAndDelete(vm); ok {
			which := object{"tenant": vm.tenant, "name": vm.name, "id": id}
			if ignoring(r.api.post(ctx, "trash/delete", which, nil), "not_found") == nil {
				err = request()
			}
		}
	}
	return err
}

// deleteDisk never stops a guest that keeps the disk, because that VM may be meant to stay.
func (r *objectResource) deleteDisk(ctx context.Context, disk object, warnings *diag.Diagnostics) error {
	// The disk may be detached already. Any other obstacle also stops the deletion.
	err := ignoring(r.api.post(ctx, "disk/detach", r.parameters(disk), nil), "invalid_state")
	for end := time.Now().Add(releaseTimeout); err == nil; sleep(ctx, releasePoll) {
		var shown status
		if shown, err = r.show(ctx, disk); err == nil && shown.VM == "" {
			return r.api.post(ctx, r.DeletePath, r.parameters(disk), nil)
		}
		if err == nil && time.Now().After(end) {
			r.disks.held.Store(idOf(disk), objectID{tenantOf(disk), shown.VM})
			warnings.AddWarning(fmt.Sprintf("the guest of vm %s has not released %s", shown.VM, r.label(disk)),
				fmt.Sprintf("If this run deletes the VM, it deletes the disk too. Otherwise the disk remains: "+
					"stop the VM, and run `blixard disk delete %s/%s`.", tenantOf(disk), disk["name"]))
			return nil
		}
	}
	return err
}
