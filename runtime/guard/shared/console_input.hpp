// What people type on a VM's console: a named pipe in the VM's folder, from which the VM reads its
// standard input. Whoever may write there can type, any number at once, without the guard's help;
// the guard keeps it open, so that it has no end.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/unique_fd.hpp"

namespace blixard::vm {

struct input_pipe {
  unique_fd read;   // the VM's end
  unique_fd write;  // to be kept as long as it lives
};

/// Where the disk has no room for the name the pipe has none, and nobody can type. Errors: as
/// system_error.
[[nodiscard]] tl::expected<input_pipe, error> make_input(const std::string& path);

/// At once, and so never mixed with what others type (PIPE_BUF).
inline constexpr std::size_t typed_max_bytes = 4096;

/// Gives the VM all of it, or nothing. Never waits. Errors: errc::overloaded (the VM does not read
/// what was typed before), invalid_state (nothing reads there), too_large; as system_error.
[[nodiscard]] tl::expected<void, error> type_into(const std::string& path, std::string_view text);

}  // namespace blixard::vm
