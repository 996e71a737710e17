// Hosted actors: actors that run on an event loop instead of CAF's scheduler (see README.md).
//
// A hosted actor uses CAF's mailbox, priorities, monitors and handles; only its execution differs.
// When CAF schedules the actor, the actor is queued on the loop. A frame therefore travels from the
// socket through the router to the Raft actor in one loop iteration, on one thread.
//
//   any thread ── enqueue ──► mailbox ── first message ──► host::exec_later ──► loop.post(task)
//                                                          task.run ──► resume, at most N messages
//
// With the node-state actor on CAF's scheduler, a single put took 10 % longer, and the throughput
// of 64 clients was 7 to 20 % lower. CAF's scheduler also passes each message through a queue with
// a mutex, whereas the loop's queue has none.
//
// CAF never schedules an actor that is already scheduled, so one intrusive task per actor is
// enough, and waking an actor allocates nothing. With a null host, the same class runs on CAF's
// scheduler or under CAF's test coordinator.
#pragma once

#include <caf/actor_cast.hpp>
#include <caf/actor_config.hpp>
#include <caf/actor_system.hpp>
#include <caf/execution_unit.hpp>
#include <caf/resumable.hpp>
#include <caf/scheduler/abstract_coordinator.hpp>
#include <memory>
#include <utility>

#include "actors/post.hpp"
#include "messages/check.hpp"
#include "runtime/net/io/loop.hpp"

namespace blixard::actors {

/// The execution unit of one hosted actor. Other actors that this actor wakes run on CAF's
/// scheduler or, if they are hosted, on their own execution unit.
class host final : public caf::execution_unit, private net::loop_task {
 public:
  /// The number of messages that the actor may handle before it yields to the loop.
  static constexpr std::size_t messages_per_turn = 64;

  host(caf::actor_system& system, net::loop& loop) : caf::execution_unit(&system), loop_(loop) {}

  void bind(caf::resumable* hosted) noexcept { hosted_ = hosted; }

  /// May be called from any thread. Takes over one reference to `r` from the caller.
  void exec_later(caf::resumable* r) override {
    if (r != hosted_) {
      system().scheduler().enqueue(r);
      return;
    }
    if (loop_.in_loop())
      loop_.run_later(*this);
    else
      loop_.post(*this);
  }

 private:
  void run() noexcept override {
    switch (hosted_->resume(this, messages_per_turn)) {
      case caf::resumable::resume_later:
        loop_.run_later(*this);
        break;
      case caf::resumable::awaiting_message:
      case caf::resumable::done:
      case caf::resumable::shutdown_execution_unit:
        caf::intrusive_ptr_release(hosted_);
        break;
    }
  }
  void drop() noexcept override { caf::intrusive_ptr_release(hosted_); }

  net::loop& loop_;
  caf::resumable* hosted_ = nullptr;
};

/// Base class of an actor that can be hosted. `Base` is a (typed_)event_based_actor.
template <class Base>
class hosted : public Base {
 public:
  /// `where` must outlive the actor. If it is null, CAF's scheduler runs the actor.
  hosted(caf::actor_config& config, host* where) : Base(config), host_(where) {
    if (host_ != nullptr) host_->bind(this);
  }

  using caf::abstract_actor::enqueue;
  void enqueue(caf::mailbox_element_ptr message, caf::execution_unit* from) override {
    Base::enqueue(std::move(message), host_ != nullptr ? host_ : from);
  }
  /// Like CAF's send(), but uses pooled memory and sets no sender, because no actor here uses CAF
  /// responses.
  template <caf::message_priority P = caf::message_priority::normal, class Handle, class T>
  void send(const Handle& to, T&& message) {
    post<P>(to, std::forward<T>(message), this->context());
  }
  [[nodiscard]] caf::resumable::subtype_t subtype() const override {
    return host_ != nullptr ? caf::resumable::io_actor : caf::resumable::scheduled_actor;
  }

 private:
  host* host_;
};

/// Spawns an actor of type `Class` that runs on `where`.
template <class Class, class... Args>
auto spawn_hosted(caf::actor_system& system, host& where, Args&&... args) {
  caf::actor_config config{&where};
  return system.template spawn_class<Class, caf::no_spawn_options>(config, &where,
                                                                   std::forward<Args>(args)...);
}

}  // namespace blixard::actors
