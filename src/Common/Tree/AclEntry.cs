namespace GrainKeeper.Core.Tree;

/// <summary>One entry of an ACL.</summary>
/// <param name="Permissions">The permissions granted.</param>
/// <param name="Scheme">The authentication scheme: <c>world</c>, <c>digest</c>, <c>ip</c>, …</param>
/// <param name="Id">The identity within the scheme, for example <c>anyone</c>.</param>
public readonly record struct AclEntry(Permissions Permissions, string Scheme, string Id);
