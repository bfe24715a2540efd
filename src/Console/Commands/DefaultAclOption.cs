using System.CommandLine;
using GrainKeeper.Client;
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
            + $"Default: ${Variable}, else all permissions for all clients",
    };

    /// <summary>Returns the chosen ACL, or null.</summary>
    internal static AclList? Of(ParseResult parsed) =>
        (parsed.GetValue<string?>(Name) ?? Environment.GetEnvironmentVariable(Variable)) is [_, ..] text
            ? AclText.Parse(text)
            : null;

    /// <summary>Warns a user with credentials if a node that is open by default is below a protected one.</summary>
    internal static async Task WarnAsync(
        Terminal terminal, GrainKeeperClient client, string? openNode, CancellationToken token)
    {
        if (openNode is null || !client.Session.HasCredentials)
        {
            return;
        }

        // The node exists, so a timeout must not fail the command.
        var search = client.OpenNodes.FindProtectedAncestorAsync(openNode);
        await ((Task)search.WaitAsync(token)).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (search is { IsCompletedSuccessfully: true, Result: { } above })
        {
            await terminal.Error.WriteLineAsync(
                $"gk: warning: {openNode} is open to all clients, although {above} is protected: change that with "
                    + $"'gk setAcl', and set {Variable}=inherit for new nodes");
        }
    }
}
