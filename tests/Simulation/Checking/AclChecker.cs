using System.Text;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Watches;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Tree;
using GrainKeeper.Simulation.Clients;
using GrainKeeper.Simulation.Model;

namespace GrainKeeper.Simulation.Checking;

/// <summary>Compares a server's ACLs with the model, also the former ones that protect history and replays.</summary>
internal static class AclChecker
{
    /// <summary>States are compared often, so the last versions of each node suffice.</summary>
    private const int Versions = 12;

    public static void Check(ServerId server, ReplicaState state, TreeModel model)
    {
        foreach (var path in AclWorkload.Paths.Where(path => model.ChangesOf(path).Any()))
        {
            var (bytes, last) = (Encoding.UTF8.GetBytes(path), state.LastApplied);
            var present = state.Tree.TryFind(bytes, out var node) ? node.Acl : null;
            Require("ACLs match the model", last, present, model.FindAt(path, last)?.Acl.ToList());
            var known = model.ChangesOf(path).Where(zxid => zxid > state.AclHistory.Since && zxid <= last);
            foreach (var zxid in known.TakeLast(Versions))
            {
                var former = state.AclHistory.Find(state.Tree, bytes, WatchEventPosition.After(zxid), out _).Then;
                Require("former ACLs are kept", zxid, Secret(former), Secret(model.FindAt(path, zxid)?.Acl.ToList()));
            }

            void Require(string property, Zxid at, AclList? found, AclList? expected)
            {
                if (!Equals(found, expected))
                {
                    throw new PropertyViolatedException(
                        property, $"server {server} has '{found}' for {path} at {at}; expected is '{expected}'");
                }
            }
        }
    }

    /// <summary>The history does not distinguish between missing nodes and those that anyone may read.</summary>
    private static AclList? Secret(AclList? acl) => acl?.AllowsAnyone(Permissions.Read) == false ? acl : null;
}
