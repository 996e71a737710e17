#include "runtime/guard/shared/passed_files.hpp"

#include <fcntl.h>

#include <climits>
#include <utility>

#include "runtime/base/os/system.hpp"
#include "runtime/base/text/hash_text.hpp"

namespace blixard::vm {

int fdset_of(std::string_view path) noexcept { return static_cast<int>(hash_text(path) % INT_MAX); }

std::string fdset_path(std::string_view path) {
  return "/dev/fdset/" + std::to_string(fdset_of(path));
}

std::string fdset_arguments(std::string_view path) {
  return R"({"fdset-id": )" + std::to_string(fdset_of(path)) + "}";
}

tl::expected<unique_fd, error> open_passed(const std::string& directory, const passed_file& file) {
  if (file.type == passed_file::kind::listener) return listen_unix(directory, file.path);
  const int access = file.type == passed_file::kind::readable ? O_RDONLY : O_RDWR;
  const int caching = file.type == passed_file::kind::direct ? O_DIRECT : 0;
  unique_fd fd{::open(file.path.c_str(), access | caching | O_CLOEXEC)};
  if (!fd) return tl::unexpected(system_error("cannot open " + file.path));
  return fd;
}

/// QEMU runs commands in order, so there is no need to wait for the replies. If QEMU rejects the
/// descriptor, the command fails too.
void send_file_command(const qmp_send& send, const std::string& directory, const file_command& what,
                       qmp_client::answer_handler done) {
  const auto& path = what.file.path;
  if (path.empty()) return send(what.command, what.arguments, -1, std::move(done));
  const auto fd = open_passed(directory, what.file);
  if (!fd) return done(tl::unexpected(fd.error()));
  const auto discard = [](const qmp_client::answer&) {};
  if (what.file.type == passed_file::kind::listener) {
    send("getfd", R"({"fdname": ")" + path + "\"}", fd->get(), discard);
    return send(what.command, what.arguments, -1, std::move(done));
  }
  const auto set = fdset_arguments(path);
  send("add-fd", set, fd->get(), discard);
  send(what.command, what.arguments, -1, std::move(done));
  send("remove-fd", set, -1, discard);
}

}  // namespace blixard::vm
