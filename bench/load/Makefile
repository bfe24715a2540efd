# make OUT=DIR builds the load generator, the floor, and the simulated delays.
OUT ?= .
CFLAGS ?= -O2 -g -Wall -Wextra
all: $(OUT)/loadgen $(OUT)/floor $(OUT)/slowlink $(OUT)/slowdisk.so
$(OUT)/loadgen: loadgen.c zookeeper.c etcd.c tls.c loadgen.h common.h
	$(CC) $(CFLAGS) -o $@ $(filter %.c,$^) -pthread -lssl -lcrypto -lm
$(OUT)/floor: floor.c common.h
	$(CC) $(CFLAGS) -o $@ $<
$(OUT)/slowlink: slowlink.c
	$(CC) $(CFLAGS) -o $@ $<
$(OUT)/slowdisk.so: slowdisk.c
	$(CC) $(CFLAGS) -shared -fPIC -o $@ $<
