// Console input: a named pipe in the VM's directory that serves as the VM's standard input. Any
// number of processes with permission can write to it, without involving the guard. The guard keeps
// the write end open, so that the VM never sees EOF.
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
  unique_fd write;  // keep it open while the VM runs
};

/// Creates the pipe. If the disk is full, it falls back to an anonymous pipe, and the console
/// accepts no input. Errors are as from system_error.
[[nodiscard]] tl::expected<input_pipe, error> make_input(const std::string& path);

/// The limit for one write. Up to PIPE_BUF, a write is never interleaved with those of other
/// writers.
inline constexpr std::size_t input_max_bytes = 4096;

/// Writes all of `text` to the VM, or nothing. Never blocks. Errors: errc::overloaded (the VM has
/// not read earlier input), invalid_state (the pipe has no reader), too_large, and those of
/// system_error.
[[nodiscard]] tl::expected<void, error> write_console_input(const std::string& path,
                                                            std::string_view text);

}  // namespace blixard::vm
