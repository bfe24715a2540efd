using System.Text.Json;
using GrainKeeper.Client.Tests.Recipes;

namespace GrainKeeper.Client.Tests.Values;

/// <summary>Reads and updates the JSON that released clients have stored for <see cref="JsonSamples"/>.</summary>
public sealed class StoredJsonTests : RecipeTest
{
    private static readonly Dictionary<string, string> Of060 = Load("0.6.0"), Of070 = Load("0.7.0");
    private static readonly Dictionary<string, string> Of0100 = Load("0.10.0");

    public static TheoryData<string> Names => [.. JsonSamples.All.Select(s => s.Name)];

    [Theory]
    [MemberData(nameof(Names))]
    public async Task Default_gives_the_right_value_before_and_after_an_update(string name)
    {
        var (client, sample) = (await ConnectAsync(), JsonSamples.All.Single(s => s.Name == name));

        await sample.PutAsync(client, "/a");

        Assert.Equal((sample.HasFields ? Of070 : Of060)[name], await client.GetTextAsync("/a"));
        string?[] stored = [sample.HasFields ? null : Of060[name], Of070.GetValueOrDefault(name), Of0100[name]];
        foreach (var json in stored.OfType<string>())
        {
            await client.PutTextAsync("/a", Edit(sample, json));
            Assert.Equal(sample.Expected, await sample.GetAsync(client, "/a"));
            await sample.UpdateAsync(client, "/a");
            Assert.Equal(sample.Expected, await sample.GetAsync(client, "/a"));
        }
    }

    [Fact]
    public async Task Option_gives_the_results_of_the_plain_library()
    {
        var client = await ConnectAsync(LoopbackReplica.Options("one:1") with
        {
            JsonOptions = JsonSerializerOptions.Web,
        });
        foreach (var sample in JsonSamples.All)
        {
            await sample.PutAsync(client, "/a");
            Assert.Equal(Of060[sample.Name], await client.GetTextAsync("/a"));
            foreach (var json in new[] { Of060[sample.Name], Of070.GetValueOrDefault(sample.Name) }.OfType<string>())
            {
                await client.PutTextAsync("/a", Edit(sample, json));
                var read = await sample.GetAsync(client, "/a");
                var plain = sample.ReadWithPlainLibrary(Edit(sample, json));

                // The plain library gives such a type a new value at each read.
                Assert.True(sample.IsForeign ? read != sample.Expected : read == plain, $"{sample.Name}: {read}");
                await sample.UpdateAsync(client, "/a");
            }
        }
    }

    private static string Edit(JsonSample sample, string json)
    {
        Assert.Contains(sample.Edit?.Old ?? "", json, StringComparison.Ordinal);
        return sample.Edit is var (old, text) ? json.Replace(old, text, StringComparison.Ordinal) : json;
    }

    private static Dictionary<string, string> Load(string release) =>
        File.ReadLines(Path.Combine(Repository.Root, $"tests/Client.Tests/Values/stored-{release}.txt"))
            .Select(line => line.Split(' ', 2)).ToDictionary(parts => parts[0], parts => parts[1]);
}
