#include "runtime/guard/process/guard_output.hpp"

#include <utility>

#include "runtime/base/os/log.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/guard/shared/files.hpp"
#include "runtime/guard/shared/record.hpp"

namespace blixard::vm {

guard_output::guard_output(console_writer console, console_writer errors)
    : logs_{std::move(console), std::move(errors)} {}

void guard_output::end_thread() {
  thread_.stop();
  has_thread_ = false;
  write();
}

void guard_output::start_thread() {
  has_thread_ = thread_.post([this] { write(); }).has_value();
}

void guard_output::add(piece one) {
  std::unique_lock lock{mutex_};
  if (queued_.bytes >= queued_max_bytes) {
    queued_.dropped_bytes.at(static_cast<std::size_t>(one.to)) += one.bytes.size();
  } else {
    queued_.bytes += sizeof one + one.bytes.size();
    queued_.pieces.push_back(std::move(one));
  }
  const bool is_full = queued_.bytes >= queued_max_bytes;
  lock.unlock();
  submit(is_full);
}

void guard_output::save_state(std::string text, bool durable) {
  {
    const std::scoped_lock lock{mutex_};
    queued_.state = std::move(text);
    queued_.is_durable = durable;
  }
  submit(false);
}

/// Waits longer before output is dropped, because the drive may only be busy. Both waits are
/// shorter than the time between pausing a guest and freezing it.
void guard_output::submit(bool is_full) {
  if (!has_thread_) return write();
  (void)thread_.post([this] { write(); });
  thread_.drain(std::chrono::milliseconds{is_full ? 400 : 100});
}

void guard_output::write() {
  std::unique_lock lock{mutex_};
  const auto now = std::exchange(queued_, {});
  lock.unlock();
  for (const auto& [to, bytes, is_note] : now.pieces) {
    auto& log = logs_.at(static_cast<std::size_t>(to));
    is_note ? log.note(bytes) : log.append(bytes);
  }
  for (std::size_t i = 0; i < logs_.size(); ++i)
    if (const auto bytes = now.dropped_bytes[i]; bytes != 0)
      logs_[i].note(std::to_string(bytes) + " bytes are missing here: the drive did not respond");
  if (now.state.empty()) return;
  const auto warn = [](const error& why) { logger{}.about("guard").warn(why.message); };
  // Overwrite in place if the disk is full. Without a record of its exit, the VM would be
  // restarted.
  if (!write_file(name_of::state, now.state, now.is_durable).or_else(warn))
    (void)overwrite_file(name_of::state, now.state, false).or_else(warn);
}

}  // namespace blixard::vm
