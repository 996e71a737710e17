#include "runtime/vm/hooks/agent_hook.hpp"

#include <utility>

namespace blixard::vm {

agent_hook::agent_hook(vm_common& vm, qemu_hook& qemu)
    : vm_hook(vm),
      qemu_(qemu),
      agent_(vm.directory, [this](int fd) { vm_.environment.watch(vm_.id, fd_role::agent, fd); }) {}

bool agent_hook::guest_runs() const {
  return vm_.is_qemu() && vm_.lifecycle_state.now() == condition::running && !vm_.state.frozen;
}

void agent_hook::submit(agent_request request, agent_handler done) {
  if (!guest_runs() || !qemu_.is_ready())
    return done(tl::unexpected(make_error(errc::unavailable, "the guest is not running")));
  if (agent_.is_present()) return agent_.submit(std::move(request), std::move(done), vm_.now_ms);
  qemu_.execute(
      "query-chardev", {},
      [this, queued = std::move(request), handler = std::move(done)](const qmp_client::answer& a) {
        if (!a) return handler(tl::unexpected(make_error(errc::unavailable, a.error().message)));
        if (!agent_listens(*a))
          return handler(
              tl::unexpected(make_error(errc::unsupported, "no agent runs in the guest")));
        agent_.submit(queued, handler, vm_.now_ms);
      });
}

void agent_hook::on_event(fd_role role) {
  if (role == fd_role::agent) agent_.work(vm_.now_ms);
}

}  // namespace blixard::vm
