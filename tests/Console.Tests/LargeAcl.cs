using System.Security.Cryptography;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Console.Tests;

internal static class LargeAcl
{
    /// <summary>Returns an ACL that permits everything, with a random identity of about this many bytes.</summary>
    public static AclList Create(int bytes) => new(
    [
        .. AclList.Open,
        new(Permissions.Read, "digest", Convert.ToBase64String(RandomNumberGenerator.GetBytes(bytes / 4 * 3)) + ":x"),
    ]);
}
