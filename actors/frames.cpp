#include "actors/frames.hpp"

#include "messages/domain/error_details.hpp"
#include "messages/schema/cluster.pb.h"
#include "metrics/instruments.hpp"

namespace blixard::actors {

slice encode_command(const pb::Command& c, const metrics::counter& encodes) {
  encodes.add();
  return to_slice(c);
}

frame_ptr answer_frame(request_id request, const google::protobuf::MessageLite& answer) {
  return frame::make({.kind = frame_kind::answer, .cls = priority::normal, .request = request},
                     to_slice(answer, buffer::make_pooled));
}

frame_ptr error_answer(request_id request, const error& e, node_id self) {
  pb::Answer a;
  set_error(a, e);
  a.set_node(self.value());
  return answer_frame(request, a);
}

frame_ptr with_own_memory(const frame_ptr& f) {
  const auto& body = f->body();
  if (!body.owner() || body.size() >= body.owner()->capacity() / 4) return f;
  return frame::make(f->header(), slice::copy_of(body.bytes()));
}

}  // namespace blixard::actors
