// Tests screen viewers and screenshots. The tests simulate QEMU.
#include <gmock/gmock.h>
#include <poll.h>
#include <sys/socket.h>

#include <algorithm>
#include <filesystem>
#include <functional>
#include <numeric>
#include <string>
#include <utility>
#include <vector>

#include "messages/domain/vm_screen.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/guard/shared/record.hpp"
#include "runtime/vm/guest/screen_budget.hpp"
#include "runtime/vm/guest/screen_viewers.hpp"
#include "runtime/vm/guest/screenshots.hpp"
#include "runtime/vm/qemu/qemu.hpp"
#include "runtime/vm/qemu/screen_devices.hpp"
#include "tests/unit/vm/support.hpp"

namespace blixard::vm {
namespace {

using call = pb::ScreenCall;
using ::testing::ElementsAre;
using ::testing::IsEmpty;

call call_of(call::Step step, std::uint64_t id, std::uint64_t offset = 0, std::string data = {}) {
  call out;
  out.set_step(step);
  out.set_id(id);
  out.set_offset(offset);
  out.set_data(std::move(data));
  out.set_wait_ms(1000);
  return out;
}

struct screen_fixture : ::testing::Test {
  std::uint64_t now_ms = 1;
  screen_budget budget;
  pb::ScreenPiece last;
  std::vector<std::string> answers;  // the data of each reply, or "!" and the error's name

  screen_handler record_reply() {
    return [this](const tl::expected<pb::ScreenPiece, error>& got) {
      if (got) last = *got;
      answers.push_back(got ? got->data() : "!" + std::string{to_string(got.error().code)});
    };
  }
  std::vector<std::string> updates() { return std::exchange(answers, {}); }
};

struct viewers : screen_fixture {
  std::vector<unique_fd> qemu_sockets;
  screen_viewers all{budget, [this]() -> tl::expected<unique_fd, error> {
                       int pair[2];
                       if (::socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, pair) != 0)
                         return tl::unexpected(system_error("socketpair"));
                       qemu_sockets.emplace_back(pair[0]);
                       return unique_fd{pair[1]};
                     }};

  std::vector<std::string> ask(const call& c) {
    all.handle_request(c, record_reply(), now_ms);
    return updates();
  }
  std::vector<std::string> after(std::uint64_t ms) {
    all.work(now_ms += ms);
    return updates();
  }
  void qemu_sends(const std::string& text) {
    ASSERT_EQ(::send(qemu_sockets[0].get(), text.data(), text.size(), 0), std::ssize(text));
  }
  std::string qemu_receives() {
    std::string text(100, '\0');
    const auto n = ::recv(qemu_sockets[0].get(), text.data(), text.size(), 0);
    return n == 0 ? "the end" : text.substr(0, static_cast<std::size_t>(std::max<ssize_t>(n, 0)));
  }
};

TEST_F(viewers, receive_the_same_chunk_until_they_request_the_next_offset) {
  EXPECT_FALSE(all.deadline());
  ask(call_of(call::OPEN, 7));
  EXPECT_THAT(ask(call_of(call::OPEN, 7)), ElementsAre(""));
  EXPECT_EQ(qemu_sockets.size(), 1U);
  EXPECT_THAT(ask(call_of(call::READ, 7)), IsEmpty());
  qemu_sends("one");
  EXPECT_THAT(after(1), ElementsAre("one"));
  qemu_sends("two");
  EXPECT_THAT(ask(call_of(call::READ, 7)), ElementsAre("one"));
  EXPECT_THAT(ask(call_of(call::READ, 7, 4)), ElementsAre("!invalid_argument"));
  EXPECT_THAT(ask(call_of(call::READ, 7, 3)), ElementsAre("two"));
  EXPECT_THAT(ask(call_of(call::READ, 7, 6)), IsEmpty());
  EXPECT_EQ(all.deadline(), now_ms + 1000);
  EXPECT_THAT(after(1000), ElementsAre(""));
}

TEST_F(viewers, do_not_send_input_twice_when_a_write_is_repeated) {
  ask(call_of(call::OPEN, 7));
  ask(call_of(call::WRITE, 7, 0, "ab"));
  ask(call_of(call::WRITE, 7, 0, "abc"));
  ask(call_of(call::WRITE, 7, 0, "a"));
  EXPECT_EQ(last.bytes(), 3U);
  EXPECT_THAT(ask(call_of(call::WRITE, 7, 4, "e")), ElementsAre("!invalid_argument"));
  EXPECT_EQ(qemu_receives(), "abc");
}

TEST_F(viewers, get_an_error_and_are_removed_when_qemu_exits) {
  ask(call_of(call::OPEN, 7));
  ask(call_of(call::READ, 7));
  qemu_sockets.clear();
  EXPECT_THAT(after(1), ElementsAre("!conflict"));
  EXPECT_THAT(ask(call_of(call::WRITE, 7, 0, "a")), ElementsAre("!conflict"));
  EXPECT_FALSE(all.deadline());
}

TEST_F(viewers, that_are_inactive_give_up_their_slot_and_are_eventually_removed) {
  for (std::uint64_t id = 1; id <= screen_viewers::viewers_max; ++id) ask(call_of(call::OPEN, id));
  EXPECT_THAT(ask(call_of(call::OPEN, 99)), ElementsAre("!overloaded"));
  after(screen_viewers::replaceable_after_ms);
  ask(call_of(call::READ, 1));
  EXPECT_THAT(ask(call_of(call::OPEN, 99)), ElementsAre(""));
  EXPECT_THAT(ask(call_of(call::READ, 2)), ElementsAre("!conflict"));
  EXPECT_EQ(qemu_receives(), "");
  after(1000);
  after(screen_viewers::idle_timeout_ms);
  EXPECT_EQ(qemu_receives(), "the end");
  EXPECT_FALSE(all.deadline());
}

TEST_F(viewers, of_all_vms_share_the_nodes_slots) {
  std::vector<screen_budget::slot> others;
  while (others.size() + 1 < screen_budget::viewers_max)
    others.push_back(budget.reserve_viewer_slot().value());
  EXPECT_THAT(ask(call_of(call::OPEN, 1)), ElementsAre(""));
  EXPECT_THAT(ask(call_of(call::OPEN, 2)), ElementsAre("!overloaded"));
  EXPECT_EQ(qemu_sockets.size(), 1U);
  ask(call_of(call::CLOSE, 1));
  EXPECT_THAT(ask(call_of(call::OPEN, 2)), ElementsAre(""));
  all.close_all();
  EXPECT_TRUE(budget.reserve_viewer_slot());
}

TEST_F(viewers, do_not_hang_up_on_unread_input_up_to_a_limit) {
  for (std::uint64_t id = 1; id <= screen_viewers::viewers_max + 1; ++id) {
    ask(call_of(call::OPEN, id));
    ask(call_of(call::WRITE, id, 0, "key"));
    ask(call_of(call::CLOSE, id));
  }
  const auto has_hung_up = [](const unique_fd& socket) {
    pollfd state{socket.get(), 0, 0};
    return ::poll(&state, 1, 0) == 1;
  };
  EXPECT_TRUE(has_hung_up(qemu_sockets[0]));
  EXPECT_EQ(std::ranges::count_if(qemu_sockets, has_hung_up), 1);
}

TEST_F(viewers, get_small_chunks_and_lose_no_data_while_much_data_is_in_flight) {
  constexpr auto small = screen_budget::chunk_min_bytes;
  const std::string first(small, 'a');
  const std::string rest(3 * small, 'b');
  ask(call_of(call::OPEN, 7));
  qemu_sends(first + rest);
  while (budget.reserve(99, 0, screen_chunk_bytes, now_ms) > small) {
  }
  EXPECT_THAT(ask(call_of(call::READ, 7)), ElementsAre(first));
  after(screen_budget::in_flight_ms);
  EXPECT_THAT(ask(call_of(call::READ, 7, small)), ElementsAre(rest));
}

TEST_F(viewers, get_full_size_chunks_when_there_is_no_other_viewer) {
  ask(call_of(call::OPEN, 7));
  for (std::size_t i = 0; i < 3; ++i) {
    qemu_sends(std::string(screen_chunk_bytes, 'x'));
    ask(call_of(call::READ, 7, i * screen_chunk_bytes));
    ASSERT_EQ(last.data().size(), screen_chunk_bytes);
  }
}

TEST(screen_budget, is_shared_equally_by_all_viewers_of_a_node) {
  screen_budget budget;
  std::vector<std::uint64_t> offsets(screen_budget::viewers_max);
  std::vector<std::size_t> chunks(offsets.size());
  for (int round = 0; round < 100; ++round)
    for (std::size_t id = 0; id < offsets.size(); ++id) {
      budget.acknowledge(id, offsets[id]);
      chunks[id] = budget.reserve(id, offsets[id], screen_chunk_bytes, 1);
      offsets[id] += chunks[id];
      ASSERT_LE(std::reduce(chunks.begin(), chunks.end()),
                screen_budget::bytes_max + chunks.size() * screen_budget::chunk_min_bytes);
    }
  EXPECT_LE(std::reduce(chunks.begin(), chunks.end()), screen_budget::bytes_max);
  EXPECT_LT(std::ranges::max(chunks), 2 * std::ranges::min(chunks));
}

struct screenshot_requests : screen_fixture {
  test::temp_dir dir;
  std::vector<std::function<void(tl::expected<std::string, error>)>> dumps;
  screenshots all{budget, dir.path(), [this](const char*, const std::string&, auto done) {
                    dumps.push_back(std::move(done));
                  }};

  screenshot_requests() {
    std::filesystem::create_directory(dir.path() + "/" + name_of::screenshots);
  }

  void ask(std::uint64_t id = 0, std::uint64_t offset = 0) {
    all.handle_request(call_of(call::PICTURE, id, offset), record_reply(), now_ms);
  }
  void qemu_dumps(const std::string& bytes) {
    ASSERT_TRUE(write_file(dir.path() + "/" + screenshots::file_name, bytes, false));
    dumps.back()("{}");
    all.work(now_ms);
  }
};

TEST_F(screenshot_requests, are_never_older_than_the_request_and_are_shared_by_waiting_callers) {
  ask();
  for (std::size_t i = 0; i <= screenshots::waiting_max; ++i) ask();
  EXPECT_THAT(updates(), ElementsAre("!overloaded"));
  qemu_dumps("first");
  EXPECT_THAT(updates(), ElementsAre("first"));
  EXPECT_EQ(dumps.size(), 1U);
  ASSERT_EQ(all.deadline(), now_ms + screenshots::pause_ms);
  all.work(now_ms += screenshots::pause_ms);
  qemu_dumps("second");
  EXPECT_EQ(updates(), std::vector<std::string>(screenshots::waiting_max, "second"));
  EXPECT_FALSE(all.deadline());
  EXPECT_TRUE(std::filesystem::is_empty(dir / name_of::screenshots));
}

TEST_F(screenshot_requests, with_several_chunks_are_kept_unchanged_for_a_limited_time) {
  std::vector<std::uint64_t> ids;
  for (std::size_t i = 0; i <= screenshots::kept_max; ++i) {
    now_ms += screen_budget::in_flight_ms;
    ask();
    qemu_dumps(std::string(screen_chunk_bytes, 'x') + std::to_string(i));
    ids.push_back(last.id());
  }
  updates();
  ask(ids[0], screen_chunk_bytes);
  ask(ids[1], screen_chunk_bytes);
  ask(ids[1], screen_chunk_bytes + 1);
  EXPECT_THAT(updates(), ElementsAre("!conflict", "1", "!invalid_argument"));
  all.work(now_ms + screenshots::kept_ms);
  EXPECT_FALSE(all.deadline());
}

TEST_F(screenshot_requests, are_rejected_while_the_node_has_too_many_waiting_or_in_flight) {
  for (std::size_t i = 1; i < screen_budget::callers_max; ++i)
    ASSERT_EQ(budget.reserve(99, i, 1, now_ms), 1U);
  ask();
  ask();
  EXPECT_THAT(updates(), ElementsAre("!overloaded"));
  qemu_dumps("first");
  ask();
  EXPECT_THAT(updates(), ElementsAre("first", "!overloaded"));
  now_ms += screen_budget::in_flight_ms;
  ask();
  qemu_dumps("second");
  EXPECT_THAT(updates(), ElementsAre("second"));
}

TEST_F(screenshot_requests, are_split_into_small_chunks_while_much_data_is_in_flight) {
  const std::string first(screen_budget::chunk_min_bytes, 'a');
  while (budget.reserve(99, 0, screen_chunk_bytes, now_ms) > first.size()) {
  }
  ask();
  qemu_dumps(first + "rest");
  ask(last.id(), first.size());
  EXPECT_THAT(updates(), ElementsAre(first, "rest"));
}

TEST_F(screenshot_requests, fail_if_qemu_returns_an_error) {
  ask();
  dumps.back()(tl::unexpected(make_error(errc::invalid_argument, "no space left")));
  all.work(now_ms);
  EXPECT_THAT(updates(), ElementsAre("!invalid_state"));
}

TEST(screen, does_not_reorder_other_devices_and_is_recorded_with_saved_memory) {
  qemu_request r;
  r.binary = "qemu";
  r.accelerator = "tcg";
  r.memory_bytes = 64 * limits::MiB;
  r.disk_image = "/disk";
  const auto without = qemu_argv(r).value();
  auto with_screen = r;
  with_screen.screen = true;
  const auto with = qemu_argv(with_screen).value();
  ASSERT_GT(with.size(), without.size());
  EXPECT_TRUE(std::equal(without.begin(), without.end(), with.begin()));
  ASSERT_TRUE(apply_shape(r, decode_shape(encode(shape_of(with_screen))).value()));
  EXPECT_TRUE(r.screen);
}

TEST(screen, shares_the_controller_of_other_usb_devices) {
  std::vector<std::string> argv{"-device", usb_controller_device()};
  add_screen(argv);
  EXPECT_EQ(std::ranges::count(argv, usb_controller_device()), 1);
}

}  // namespace
}  // namespace blixard::vm
