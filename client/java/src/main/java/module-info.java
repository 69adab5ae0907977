/** The client library of pawl. Start at {@link pawl.Pawl}. */
module pawl {
  // No dependency is transitive, so -Xlint:exports rejects its types in the exported API. Gson only
  // parses and prints trees here, without reflection, so no package is open to it.
  requires com.google.gson;
  requires org.pcollections;

  exports pawl;
}
