using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;
using GrainKeeper.Simulation.Model;

namespace GrainKeeper.Simulation.Clients;

/// <summary>Generates requests for a small subtree whose ACLs two users change against each other.</summary>
internal sealed class AclWorkload(SimRandom random, Func<long> nextValue)
{
    /// <summary>The nodes, the top first.</summary>
    public static IReadOnlyList<string> Paths { get; } = ["/acl", "/acl/a", "/acl/b"];

    public ClientRequest Next()
    {
        var (path, acl) = (random.Pick(Paths), NextAcl());
        return random.Below(12) switch
        {
            0 or 1 => Multi(Paths.Select(each => Create(each, acl))),
            2 or 3 => Multi(Paths.Reverse().Select(each => new ClientRequest { Type = OpCode.Delete, Path = each })),
            4 => Multi([new() { Type = OpCode.Check, Path = path }, Change(random.Pick(Paths), acl)]),
            5 or 6 => new() { Type = OpCode.SetAcl, Path = path, Acl = acl, Version = random.Pick([-1, -1, 0, 1]) },
            7 or 8 => new() { Type = random.Pick([OpCode.GetData, OpCode.GetChildren2, OpCode.Exists]), Path = path },
            _ => Change(path, acl),
        };
    }

    private static ClientRequest Multi(IEnumerable<ClientRequest> parts) =>
        new() { Type = OpCode.Multi, Parts = [.. parts] };

    private ModelAcl NextAcl() =>
        random.Chance(0.2) ? default : new(random.Below(2), (Permissions)random.Between(1, (int)Permissions.All));

    private ClientRequest Create(string path, ModelAcl acl) =>
        new() { Type = OpCode.Create, Path = path, Value = nextValue(), Acl = acl };

    private ClientRequest Change(string path, ModelAcl acl) => random.Below(6) switch
    {
        0 => new() { Type = OpCode.Delete, Path = path },
        1 or 2 => new() { Type = OpCode.SetData, Path = path, Value = nextValue() },
        _ => Create(path, acl),
    };
}
