#include "runtime/state/rules/vm/screens.hpp"

#include "messages/domain/vm_screen.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

bool can_have_screen(const pb::VmSpec& spec, pb::Answer& answer) {
  if (may_have_screen(spec)) return true;
  refuse(
      answer, errc::invalid_argument,
      "VM " + quote(spec.name()) + " cannot have a screen: it " +
          (spec.backend() == pb::BACKEND_PROCESS ? "is a process" : "boots a kernel from its host"),
      "VMs that boot from a disk or a CD have screens; every VM has a console");
  return false;
}

bool decide_screen(pb::VmSpec& spec, pb::Answer& answer) {
  if (spec.has_screen()) return !spec.screen() || can_have_screen(spec, answer);
  // An image without an operating system is only a data disk: the VM boots the node's Linux kernel
  // and gets no screen.
  if (may_have_screen(spec) && (spec.boots_own_disk() || spec.cdrom_first())) spec.set_screen(true);
  return true;
}

}  // namespace blixard::state
