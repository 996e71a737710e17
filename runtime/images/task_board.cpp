#include "runtime/images/task_board.hpp"

#include "runtime/base/os/entropy.hpp"

namespace blixard::images {

running_task::~running_task() {
  if (!board_) return;
  cancel();
  const std::scoped_lock lock{board_->mutex};
  board_->all.forget(number_);
}

running_task& running_task::operator=(running_task&& other) noexcept {
  board_.swap(other.board_);
  std::swap(number_, other.number_);
  return *this;
}

void running_task::progress(pb::Task::Step step, std::uint64_t done, std::uint64_t total) const {
  if (!board_) return;
  pb::Task::Progress now;
  now.set_step(step);
  now.set_done(done);
  now.set_total(total);
  const std::scoped_lock lock{board_->mutex};
  board_->all.progress(number_, now);
}

void running_task::idle_until(std::int64_t unix_ms) const {
  if (!board_) return;
  pb::Task::Progress now;
  now.set_step(pb::Task::SENDING);
  now.set_idle_until_ms(unix_ms);
  const std::scoped_lock lock{board_->mutex};
  board_->all.progress(number_, now);
}

void running_task::cancel() const {
  end(make_error(errc::cancelled, "no client is waiting for it any more"));
}

void running_task::end(const error& how) const {
  if (!board_) return;
  const std::scoped_lock lock{board_->mutex};
  board_->all.end(number_, how);
}

local_tasks::task_status running_task::status() const {
  if (!board_) return {};
  const std::scoped_lock lock{board_->mutex};
  return board_->all.status_of(number_);
}

task_board::task_board(node_id self)
    : tasks_(std::make_shared<locked_tasks>(local_tasks{self, random_bits(), {}})) {}

running_task task_board::begin(pb::Task what, const principal& by) {
  const auto number = with([&](local_tasks& all) { return all.begin(std::move(what), by); });
  return number == 0 ? running_task{} : running_task{tasks_, number};
}

}  // namespace blixard::images
