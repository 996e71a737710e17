// A fake client port. It stores submitted requests, and the test decides when and how each one
// completes.
#pragma once

#include <deque>
#include <map>

#include "messages/schema/cluster.pb.h"
#include "runtime/client/port.hpp"

namespace blixard::shell::test {

class scripted_port final : public client::port {
 public:
  struct call {
    client::call_id id = 0;
    client::request what;
    client::reply_fn done;

    [[nodiscard]] pb::Command command() const {
      pb::Command out;
      EXPECT_TRUE(out.ParseFromArray(what.body.data(), static_cast<int>(what.body.size())));
      return out;
    }
  };

  client::call_id submit(const client::request& r, client::reply_fn done) override {
    calls.push_back({++last_, r, std::move(done)});
    return last_;
  }
  void cancel(client::call_id id) override {
    std::erase_if(calls, [id](const call& c) { return c.id == id; });
    ++cancelled;
  }
  [[nodiscard]] int wait_fd() const override { return -1; }
  [[nodiscard]] int wait_ms() const override { return calls.empty() ? -1 : 0; }
  void process() override {}

  /// answer() completes the call at `index` with an answer; fail() completes it with a client-side
  /// error.
  void answer(std::size_t index, const pb::Answer& a) {
    auto c = take(index);
    const auto bytes = a.SerializeAsString();
    c.done(std::as_bytes(std::span(bytes)));
  }
  void fail(std::size_t index, errc code) {
    auto c = take(index);
    c.done(tl::unexpected(make_error(code, "error injected by the test")));
  }

  std::deque<call> calls;
  int cancelled = 0;

 private:
  call take(std::size_t index) {
    auto c = std::move(calls.at(index));
    calls.erase(calls.begin() + static_cast<std::ptrdiff_t>(index));
    return c;
  }
  client::call_id last_ = 0;
};

}  // namespace blixard::shell::test
