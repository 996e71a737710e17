#include "runtime/vm/hooks/links_hook.hpp"

#include <string>
#include <utility>

#include "messages/domain/networks.hpp"

namespace blixard::vm {

void links_hook::reconcile() {
  if (!vm_.wanted || !vm_.has_links() || !vm_.is_up() || !qemu_.is_ready() || vm_.is_migrating_in ||
      vm_.is_migrating_out)
    return;
  applied_.resize(static_cast<std::size_t>(vm_.wanted->nics_size()));
  for (std::size_t i = 0; i < applied_.size(); ++i) {
    const bool is_up = !is_disconnected(*vm_.wanted, vm_.wanted->nics(static_cast<int>(i)));
    if (std::exchange(applied_[i], is_up) == is_up) continue;
    // These are the back ends of add_links() in qemu.cpp.
    const auto name = (vm_.plan.has_user_mode_nics ? "nic" : "net") + std::to_string(i);
    qemu_.execute("set_link", R"({"name":")" + name + R"(","up":)" + (is_up ? "true}" : "false}"),
                  [](const qmp_client::answer&) {});
  }
}

}  // namespace blixard::vm
