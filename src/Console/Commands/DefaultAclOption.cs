using System.CommandLine;
using GrainKeeper.Console.Administration;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Console.Commands;

/// <summary>The option of the commands that create nodes. Restores lack it: they reproduce the ACLs.</summary>
internal static class DefaultAclOption
{
    private const string Name = "--default-acl";
    private const string Variable = "GK_DEFAULT_ACL";

    internal static Option<string?> Make() => new(Name)
    {
        Description = "The ACL of new nodes that have none: 'inherit', or as for 'gk setAcl'. "
            + $"Default: ${Variable}, else an ACL that is derived from the parent's",
    };

    /// <summary>Returns the chosen ACL, or the request for one that the leader derives from the parent's.</summary>
    internal static AclList Of(ParseResult parsed) =>
        (parsed.GetValue<string?>(Name) ?? Environment.GetEnvironmentVariable(Variable)) is [_, ..] text
            ? AclText.Parse(text)
            : AclList.Derived;
}
