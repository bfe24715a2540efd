using System.Text.RegularExpressions;
using GrainKeeper.Common.Servers;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Core.Inspection;

namespace GrainKeeper.Silo.Tests;

public sealed partial class ServerStateNameTests
{
    [Fact]
    public void Dashboard_gives_each_state_the_name_that_gk_and_the_demo_use()
    {
        var script = Repository.Read("src/Server/Admin/Pages/script/sign.js");
        var names = Entry().Matches(script.Split("const names = ")[1].Split(';')[0])
            .ToDictionary(m => m.Groups[1].Value, m => m.Groups[2].Value);
        var statuses = (
            from role in Enum.GetValues<ServerRole>()
            from phase in Enum.GetValues<ServerPhase>()
            select new ServerStatus { Tree = "root", Server = 1, Role = role, Phase = phase }).ToList();
        ObservedServer[] servers =
        [
            .. statuses.Concat(statuses.Select(s => s with { IsWitness = true }))
                .Append(statuses[0] with { Damage = "a checksum differs" })
                .Select(s => new ObservedServer(new(1), s, 0, null)),
            new(new(1), statuses[^1], Age: 0, DisconnectedFor: 5),
            new(new(1), statuses[^1], Age: 60_000, DisconnectedFor: null),
        ];

        Assert.Equal(
            servers.Select(s => ServerStateName.Of(s.Current)),
            servers.Select(s => names.GetValueOrDefault(s.Name, s.Name)));
    }

    [GeneratedRegex("""(\w+): "([^"]+)""")]
    private static partial Regex Entry();
}
