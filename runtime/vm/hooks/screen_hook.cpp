#include "runtime/vm/hooks/screen_hook.hpp"

#include <string>
#include <utility>

#include "messages/domain/vm_screen.hpp"
#include "runtime/base/text/names.hpp"

namespace blixard::vm {

screen_hook::screen_hook(vm_common& vm, qemu_hook& qemu, screen_budget& budget)
    : vm_hook(vm),
      qemu_(qemu),
      viewers_(budget, [this] { return connect(); }),
      pictures_(budget, vm.directory, qemu.executor()) {}

void screen_hook::take(guest_request request) {
  const auto& call = request.query.screen();
  screen_answer done = [tell = std::move(request.done)](tl::expected<pb::ScreenPiece, error> got) {
    if (!got) return tell(tl::unexpected(std::move(got.error())));
    pb::Answer answer;
    *answer.mutable_screen() = std::move(*got);
    tell(std::move(answer));
  };
  const bool is_picture = call.step() == pb::ScreenCall::PICTURE;
  if (is_picture ? call.id() == 0 : call.step() == pb::ScreenCall::OPEN)
    if (auto ok = check_screen(); !ok) return done(tl::unexpected(std::move(ok.error())));
  if (is_picture)
    pictures_.take(call, std::move(done), vm_.now_ms);
  else
    viewers_.take(call, std::move(done), vm_.now_ms);
}

/// What counts is the machine that runs, which its spec may be ahead of.
tl::expected<void, error> screen_hook::check_screen() const {
  const auto& of = vm_.files;
  const auto named =
      of.name + (tenant_or_default(of.tenant) == default_tenant ? "" : " --tenant " + of.tenant);
  const auto no = [&of](const char* why, std::string hint) {
    return tl::unexpected(
        make_error(errc::invalid_state, "VM '" + of.name + "' " + why, std::move(hint)));
  };
  const auto shape = decode_shape(vm_.plan.shape);
  const bool runs = vm_.lives() && !vm_.state.frozen && (!vm_.is_qemu() || qemu_.is_ready());
  if (runs && shape && shape->screen) return {};
  if (!runs || !vm_.wanted) return no("does not run", "`vm show " + named + "` says why");
  const auto& spec = vm_.wanted->spec();
  if (!may_have_screen(spec) || (shape && shape->kernel))
    return no(vm_.is_qemu() ? "has no screen: it boots a kernel of its node"
                            : "has no screen: it is a process",
              "`vm console " + named + "` opens its console");
  if (spec.screen() || vm_.wanted->next().screen())
    return no("has no screen until its next start", "`vm restart " + named + "` gives it one");
  return no("has no screen", "`vm set " + named + " --screen on` gives it one at its next start");
}

tl::expected<unique_fd, error> screen_hook::connect() {
  auto socket = connect_unix(vm_.directory, name_of::screen);
  if (socket) vm_.environment.watch(vm_.id, fd_role::screen, socket->get());
  return socket;
}

void screen_hook::on_event(fd_role role) {
  if (role == fd_role::screen) viewers_.work(vm_.now_ms);
}

void screen_hook::ended() {
  viewers_.end_all();
  pictures_.end_all();
}

}  // namespace blixard::vm
