// The router's audit methods: they record who requested a membership change, and propose audit
// notes (audit.hpp).
#include <spdlog/spdlog.h>

#include <utility>

#include "actors/frames.hpp"
#include "actors/routing/router.hpp"
#include "messages/domain/identities.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/os/unix_time.hpp"
#include "runtime/state/rules/cluster/events.hpp"

namespace blixard::actors {

/// Sets `who` and the time in an admin request, overwriting any values from the client.
frame_ptr router::admin_with_identity(const pb::Who& who, frame_ptr f) {
  pb::AdminRequest request;
  if (!parse(request, f->body())) return f;  // the leader rejects it
  *request.mutable_who() = who;
  request.set_time_ms(unix_time_ms());
  // A leadership transfer writes no log entry, so it needs a note.
  if (request.has_transfer()) record_note(note_of(request, request.who()));
  return frame::make(f->header(), to_slice(request));
}

void router::note_denial(const client_identity& v, const frame& f, state::subject about) {
  pb::AdminRequest request;
  const bool is_admin = f.header().kind == frame_kind::admin && parse(request, f.body());
  if (!is_admin && about != state::subject::key_read && about != state::subject::key_write) return;
  auto note = is_admin ? note_of(request, v.who) : note_of_keys(v.who);
  note.set_error(static_cast<std::uint32_t>(errc::permission_denied));
  record_note(note);
}

void router::record_note(const pb::Event& note) {
  if (info_.witness) return;
  const bool had_space =
      std::exchange(notes_have_space_, notes_.offer(note, now(), unix_time_ms()));
  if (had_space && !notes_have_space_)
    spdlog::warn("{} audit notes are waiting to be committed: further notes are dropped",
                 audit_notes::waiting_max);
}

/// A token counts as used while a client is connected with it.
void router::note_token_use(client_identity& v, std::int64_t now_ms) {
  constexpr auto interval_ms = static_cast<std::int64_t>(audit_notes::repeat_after_ns / 1'000'000);
  if (v.category != client_identity::kind::named || v.who.token().empty() ||
      now_ms - v.used_ms < interval_ms)
    return;
  v.used_ms = now_ms;
  pb::Command command;
  command.set_time_ms(now_ms);
  command.mutable_token_use()->set_id(v.who.token());
  command.mutable_token_use()->set_from(v.who.from());
  (void)notes_.offer("token " + v.who.token(), command, now());
}

void router::receive_note(const frame& offered) {
  if (pb::Event note; parse(note, offered.body())) record_note(note);
}

void router::propose_note() {
  auto command = notes_.next(now());
  if (!command) return;
  const frame_header header{
      .kind = frame_kind::command, .deadline_ms = 5000, .request = audit_proposal_request_id};
  send(this, local_request{frame::make(header, std::move(*command)), nullptr});
}

void router::note_answered(const frame& answer) {
  pb::Answer a;
  notes_.answered(parse(a, answer.body()) && a.index() != 0, now());
  propose_note();
}

}  // namespace blixard::actors
