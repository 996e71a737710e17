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
      screenshots_(budget, vm.directory, qemu.executor()) {}

void screen_hook::handle_request(guest_request request) {
  const auto& call = request.query.screen();
  screen_handler done = [respond =
                             std::move(request.done)](tl::expected<pb::ScreenPiece, error> got) {
    if (!got) return respond(tl::unexpected(std::move(got.error())));
    pb::Answer answer;
    *answer.mutable_screen() = std::move(*got);
    respond(std::move(answer));
  };
  const bool is_screenshot = call.step() == pb::ScreenCall::PICTURE;
  if (is_screenshot ? call.id() == 0 : call.step() == pb::ScreenCall::OPEN)
    if (auto ok = check_screen(); !ok) return done(tl::unexpected(std::move(ok.error())));
  if (is_screenshot)
    screenshots_.handle_request(call, std::move(done), vm_.now_ms);
  else
    viewers_.handle_request(call, std::move(done), vm_.now_ms);
}

/// Checks that the running machine has a screen. The spec may contain changes that are still
/// pending.
tl::expected<void, error> screen_hook::check_screen() const {
  const auto& of = vm_.files;
  const auto named =
      of.name + (tenant_or_default(of.tenant) == default_tenant ? "" : " --tenant " + of.tenant);
  const auto reject = [&of](const char* why, std::string hint) {
    return tl::unexpected(
        make_error(errc::invalid_state, "VM '" + of.name + "' " + why, std::move(hint)));
  };
  const auto shape = decode_shape(vm_.plan.shape);
  const bool runs = vm_.is_alive() && !vm_.state.frozen && (!vm_.is_qemu() || qemu_.is_ready());
  if (runs && shape && shape->screen) return {};
  if (!runs || !vm_.wanted) return reject("is not running", "`vm show " + named + "` shows why");
  const auto& spec = vm_.wanted->spec();
  if (!may_have_screen(spec) || (shape && shape->kernel))
    return reject(vm_.is_qemu() ? "has no screen: it boots a kernel file on its host"
                                : "has no screen: it is a process",
                  "`vm console " + named + "` opens its console");
  if (spec.screen() || vm_.wanted->next().screen())
    return reject("has no screen until its next start", "`vm restart " + named + "` gives it one");
  return reject("has no screen",
                "`vm set " + named + " --screen on` gives it one at its next start");
}

tl::expected<unique_fd, error> screen_hook::connect() {
  auto socket = connect_unix(vm_.directory, name_of::screen);
  if (socket) vm_.environment.watch(vm_.id, fd_role::screen, socket->get());
  return socket;
}

void screen_hook::on_event(fd_role role) {
  if (role == fd_role::screen) viewers_.work(vm_.now_ms);
}

void screen_hook::on_exit() {
  viewers_.close_all();
  screenshots_.close_all();
}

}  // namespace blixard::vm
