package pawl;

/** A decoded event of a watch. For a delete, the pair has only its key and its revision. */
record Update(KeyValue kv, boolean isDelete) {
  static Update from(Json event) {
    boolean isDelete =
        switch (event.text("type")) {
          case "", "PUT" -> false;
          case "DELETE" -> true;
          default -> throw event.malformed("type", null);
        };
    return new Update(KeyValue.from(event.child("kv")), isDelete);
  }

  long revision() {
    return kv.modRevision();
  }
}
