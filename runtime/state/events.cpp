// See events.hpp.
#include "runtime/state/events.hpp"

#include <string>
#include <utility>

#include "runtime/state/needs.hpp"
#include "runtime/state/tables.hpp"

namespace blixard::state {
namespace {

void take_note(const at_work& w, const pb::Event& said, pb::Answer& answer) {
  note(w, {said.noun(), said.tenant(), said.name(), said.node()}, said.why());
  answer.mutable_done();
}

}  // namespace

void note(const at_work& w, const event_about& what, words::reason why) {
  if (w.level() < events_level) return;
  auto& event = w.tables.noted.emplace_back();
  event.set_noun(std::string{what.noun});
  event.set_tenant(std::string{what.tenant});
  event.set_name(std::string{what.name});
  event.set_node(what.node);
  *event.mutable_why() = std::move(why);
}

const noun& event_noun() {
  using c = pb::Command;
  static const noun events{
      .commands = {{c::kEventNoteFieldNumber, events_level, proposer::node, room::not_needed,
                    needs::a_node, run<&c::event_note, take_note>}}};
  return events;
}

}  // namespace blixard::state
