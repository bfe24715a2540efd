using GrainKeeper.Core.Tree;

namespace GrainKeeper.Simulation.Model;

/// <summary>An ACL that permits everything to one of two users. The default permits everything to anyone.</summary>
/// <param name="User">That user, 0 or 1.</param>
/// <param name="Denied">What others may not do.</param>
public readonly record struct ModelAcl(int User, Permissions Denied)
{
    private static readonly string[] _digests = ["u0:Ef55b6dEK6FC4D3VPG/Him6C118=", "u1:F4mPnWyDu36QIh6l6zC/272e3Hk="];

    /// <summary>Returns the name and password of a client's user.</summary>
    public static string LoginOf(int client) => $"u{client % 2}:secret";

    /// <summary>Whether a client has a permission.</summary>
    public bool Allows(int client, Permissions needed) => (Denied & needed) == 0 || client % 2 == User;

    /// <summary>Returns the entries.</summary>
    public AclList ToList() => Denied == 0
        ? AclList.Open
        : new([new(Permissions.All, "digest", _digests[User]), new(Permissions.All & ~Denied, "world", "anyone")]);
}
