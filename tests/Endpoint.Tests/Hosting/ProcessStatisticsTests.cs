using GrainKeeper.Silo.Hosting;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Options;
using Orleans.Configuration;
using Orleans.Statistics;

namespace GrainKeeper.Endpoint.Tests.Hosting;

/// <summary>Tests the process's load and memory as reported to Orleans.</summary>
public sealed class ProcessStatisticsTests
{
    private (TimeSpan Used, long Now) _time = (TimeSpan.FromSeconds(50), 1_000);

    [Fact]
    public void CPU_usage_is_relative_to_all_processors_and_filtered_value_decays_slowly()
    {
        var statistics = new ProcessStatistics(() => _time, processors: 4);
        Assert.Equal((0, 0), After(0, 999));
        Assert.Equal((25, 25), After(1, 1));
        Assert.Equal((20, 0), After(0, 1_000));
        Assert.Equal((100, 100), After(12, 3_000));
        Assert.Equal((100, 100), After(0, 500));
        Assert.Equal((80, 0), After(0, 1_500));

        (float Smooth, float Raw) After(double seconds, long milliseconds)
        {
            _time = (_time.Used + TimeSpan.FromSeconds(seconds), _time.Now + milliseconds);
            var now = statistics.GetEnvironmentStatistics();
            return (now.FilteredCpuUsagePercentage, now.RawCpuUsagePercentage);
        }
    }

    [Fact]
    public void Provider_is_registered_only_if_Orleans_has_the_internal_constructor()
    {
        var services = new ServiceCollection();
        ProcessStatistics.Register(services, () => throw new MissingMethodException());
        using var provider = services.AddFakeLogging().BuildServiceProvider();
        _ = provider.GetRequiredService<IOptions<SiloOptions>>().Value;
        Assert.Null(provider.GetService<IEnvironmentStatisticsProvider>());
        Assert.Contains("lacks a constructor", provider.GetFakeLogCollector().LatestRecord.Message);

        services.Clear();
        ProcessStatistics.Register(services);
        Assert.Equal(typeof(ProcessStatistics), Assert.Single(services).ImplementationType);
    }

    [Fact]
    public void Used_and_available_memory_add_up_to_maximum()
    {
        var now = new ProcessStatistics().GetEnvironmentStatistics();
        Assert.InRange(now.RawMemoryUsageBytes, 1, now.MaximumAvailableMemoryBytes);
        Assert.Equal(now.MaximumAvailableMemoryBytes, now.RawMemoryUsageBytes + now.RawAvailableMemoryBytes);
        Assert.Equal(now.MaximumAvailableMemoryBytes, now.FilteredMemoryUsageBytes + now.FilteredAvailableMemoryBytes);
    }
}
