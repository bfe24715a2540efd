using GrainKeeper.Client.Hosting;

namespace GrainKeeper.Samples.ElectedService;

/// <summary>Runs only while this instance is the leader.</summary>
internal sealed class Greeter(
    ServiceLeadership leadership, Instance instance, IConfiguration settings, ILogger<Greeter> logger)
    : BackgroundService
{
    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        instance.Leadership = leadership.Holding;
        try
        {
            while (true)
            {
                logger.LogInformation("{Text} from {Instance}", settings["Greeting:Text"], instance.Name);
                await Task.Delay(TimeSpan.FromSeconds(5), stoppingToken);
            }
        }
        finally
        {
            instance.Leadership = null;
        }
    }
}
